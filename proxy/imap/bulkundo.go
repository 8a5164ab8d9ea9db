package imap

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"

	"murder/internal/imapclient"
)

// errPartlyCopied ends the session without a tagged response, because NO would claim that nothing was copied.
var errPartlyCopied = errors.New("a failed COPY may have left copies")

// undo removes what a failed COPY has stored (RFC 9051 section 6.4.7), and returns the command's result.
func (b *bulkCopy) undo(cause error) error {
	var err error
	if len(b.stored) > 0 {
		if err = b.checkOriginals(); err == nil {
			err = b.removeCopies()
		}
	}

	if lastPartUnknown := errors.Is(cause, errLost); err != nil || lastPartUnknown {
		return fmt.Errorf("%w in %q: %w", errPartlyCopied, b.to.Name, errors.Join(cause, err))
	}
	return cause
}

// checkOriginals fails if a copy may be the last of its message: another client can have seen it, and deleted the original.
func (b *bulkCopy) checkOriginals() error {
	if err := b.src.run(&exchange{all: true}, "NOOP"); err != nil { // FETCH includes expunged messages until they are reported
		return err
	}

	for rest := b.list[:b.begun]; len(rest) > 0; {
		part := rest.part(math.MaxInt64)
		found, err := b.src.listOriginals(part.uidSet(), true)
		if err != nil {
			return err
		}
		if len(found) != len(part) {
			return errors.New("some originals have been expunged meanwhile")
		}
		rest = rest[len(part):]
	}
	return nil
}

// removeCopies uses a connection of its own, because the session's must keep the source selected.
func (b *bulkCopy) removeCopies() error {
	s := b.s
	ctx, cancel := context.WithTimeout(s.srv.ctx, s.cfg.Limits.BackendStall)
	defer cancel()
	c, err := s.srv.connect(ctx, b.to.Location.Server(), string(s.user), "")
	if err != nil {
		return err
	}
	defer c.Logout()

	name, _ := s.cfg.Namespace.View(s.user, s.admin, false).External(b.to.Name) // UTF-8 is not enabled there
	selected, err := c.RunContext(ctx, string(appendName([]byte("SELECT"), string(name))))
	if err != nil {
		return err
	}

	var ranges []string
	for _, part := range b.stored {
		isSameMailbox := func(line string) bool { return strings.HasPrefix(line, "* OK [UIDVALIDITY "+part.validity+"]") }
		if !slices.ContainsFunc(selected, isSameMailbox) {
			return errTargetChanged
		}
		ranges = appendRanges(ranges, part.to)
	}

	for chunk := range slices.Chunk(ranges, maxRanges) {
		for _, command := range expungeCommands(strings.Join(chunk, ",")) {
			if err := c.Stream(ctx, imapclient.NewCommand(command), nil); err != nil {
				return err
			}
		}
	}
	return nil
}
