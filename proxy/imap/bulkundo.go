package imap

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"murder/internal/mbox"
)

// undoBatch is how many copies are checked and expunged at once. Each costs a response line, and imapclient accepts 1,000.
const undoBatch = 250

// errPartlyCopied ends the session without a tagged response, because NO would claim that nothing was copied.
var errPartlyCopied = errors.New("a failed COPY may have left copies")

// undo removes what a failed COPY has stored (RFC 9051 section 6.4.7), and returns the command's result.
func (b *bulkCopy) undo(cause error) error {
	var err error
	if len(b.stored) > 0 {
		if err = b.removeCopies(); err == nil {
			err = b.confirmUndo(cause)
		}
	}

	if lastPartUnknown := errors.Is(cause, errLost); err != nil || lastPartUnknown {
		return fmt.Errorf("%w in %q: %w", errPartlyCopied, b.to.Name, errors.Join(cause, err))
	}
	return cause
}

// confirmUndo keeps a failover from restoring the copies after NO, unless replication is known not to work.
func (b *bulkCopy) confirmUndo(cause error) error {
	server := b.to.Location.Server()
	if works := !errors.Is(cause, errUnreplicated) && b.s.admitWrite(server) == nil; !works {
		return nil
	}
	_, err := b.s.cfg.Replication.Confirm(b.s.ctx, server, []mbox.Stored{{Mailbox: b.to.Name}})
	return err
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

	run := func(command string) ([]string, error) {
		ctx, cancel := context.WithTimeout(s.srv.ctx, s.cfg.Limits.BackendStall)
		defer cancel()
		return c.RunContext(ctx, command)
	}
	name, _ := s.cfg.Namespace.View(s.user, s.admin, false).External(b.to.Name) // UTF-8 is not enabled there
	selected, err := run(string(appendName([]byte("SELECT"), string(name))))
	if err != nil {
		return err
	}
	from, to, err := b.storedUIDs(selected)
	if err != nil {
		return err
	}

	kept := len(to)
	for i := 0; i < len(to); i += undoBatch {
		end := min(i+undoBatch, len(to))
		removed, err := b.removeRedundant(run, from[i:end], to[i:end])
		if err != nil {
			return err
		}
		kept -= removed
	}
	if kept > 0 {
		return fmt.Errorf("%d copies are kept, because their originals have been deleted meanwhile", kept)
	}
	return nil
}

// storedUIDs returns the UIDs of the originals and of their copies. selected is the response to the destination's SELECT.
func (b *bulkCopy) storedUIDs(selected []string) (from, to []uint32, err error) {
	for _, part := range b.stored {
		isSameMailbox := func(line string) bool { return strings.HasPrefix(line, "* OK [UIDVALIDITY "+part.validity+"]") }
		if !slices.ContainsFunc(selected, isSameMailbox) {
			return nil, nil, errTargetChanged
		}
		if n := countSet(part.from); n < 0 || n != countSet(part.to) || len(from)+n > len(b.list) {
			return nil, nil, errors.New("the backend has sent an invalid COPYUID")
		}
		from, to = appendUIDs(from, part.from), appendUIDs(to, part.to)
	}
	return from, to, nil
}

func appendUIDs(uids []uint32, set string) []uint32 {
	for text := range strings.SplitSeq(set, ",") {
		first, last := rangeEnds(text)
		for uid, end := number(first), number(last); uid <= end; uid++ {
			uids = append(uids, uint32(uid))
		}
	}
	return uids
}

// removeRedundant expunges copies, except those that may become the last of their message: another client can have seen one, and
// deleted its original. run executes a command in the destination.
func (b *bulkCopy) removeRedundant(run func(string) ([]string, error), from, to []uint32) (removed int, err error) {
	lines, err := run("UID FETCH " + formatSet(to) + " (UID FLAGS)")
	if err != nil {
		return 0, err
	}
	copies := deletedFlags{}
	for _, line := range lines {
		copies.note(fetchItems([]byte(line)))
	}
	sources, err := b.src.readDeletedFlags(formatSet(from))
	if err != nil {
		return 0, err
	}

	var redundant []uint32
	for i, uid := range to {
		deleted, exists := sources[from[i]]
		if deletedSinceCopy := deleted && !copies[uid]; exists && !deletedSinceCopy {
			redundant = append(redundant, uid)
		}
	}
	if len(redundant) == 0 {
		return 0, nil
	}

	for _, command := range expungeCommands(formatSet(redundant)) {
		if _, err := run(command); err != nil {
			return 0, err
		}
	}
	return len(redundant), nil
}

// deletedFlags records, by UID, whether a message has the flag \Deleted.
type deletedFlags map[uint32]bool

func (d deletedFlags) note(items map[string]string) {
	if flags, ok := items["FLAGS"]; ok {
		d[uint32(number(items["UID"]))] = strings.Contains(strings.ToLower(flags), `\deleted`)
	}
}

// readDeletedFlags omits expunged messages. It works without a client, because an exchange with take ignores write errors.
func (c *conn) readDeletedFlags(set string) (deletedFlags, error) {
	noop := &exchange{all: true, take: func([]byte) bool { return false }}
	if err := c.run(noop, "NOOP"); err != nil { // FETCH includes expunged messages until they are reported
		return nil, err
	}

	found := deletedFlags{}
	x := &exchange{all: true, take: func(line []byte) bool {
		items := fetchItems(line)
		found.note(items)
		return items["RFC822.SIZE"] != "" // other responses are for the client
	}}
	if err := c.run(x, "UID FETCH "+set+" (UID FLAGS RFC822.SIZE)"); err != nil {
		return nil, err
	}
	if !noop.succeeded() || !x.succeeded() {
		return nil, errors.New("the backend refused to list the originals")
	}
	return found, nil
}
