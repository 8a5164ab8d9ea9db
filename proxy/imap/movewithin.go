package imap

import (
	"bytes"
	"errors"
	"fmt"
	"strings"

	"murder/internal/imapwire"
	"murder/internal/mbox"
)

// moveWithin executes a MOVE within a synchronous backend: it copies, waits for the replica, and then expunges.
//
// Cyrus: the two mailboxes of its own MOVE are replicated one after the other, and the source can be first (index.c, index_copy).
// In between, the replica has the messages in neither.
func (s *session) moveWithin(c *command, to mbox.Entry) error {
	b := s.sel.at
	defer b.postponeDrain()() // as in copyAcross
	if !s.canMoveInSteps(to) {
		return s.moveInOneStep(c, to.Name)
	}

	verb := strings.TrimSuffix(c.name, "MOVE") + "COPY"
	x := &exchange{tag: c.tag, all: true, stores: to.Name}
	err := b.store(x, fmt.Appendf(nil, "%s %s%s", c.tag, verb, c.line[c.args:]))
	if err != nil {
		return err
	}

	_, code, _ := imapwire.ParseStatus(withCode(x.tagged))
	words := strings.Fields(code)
	switch {
	case !x.succeeded() && code == "OVERQUOTA":
		// A user without free space must still be able to move mail to the trash.
		//
		// Cyrus: MOVE within a quota root needs no space (index_copy), and COPY has not renumbered the messages (imapd.c, cmd_copy).
		return s.moveInOneStep(c, to.Name)
	case !x.succeeded(), len(words) != 4 || words[0] != "COPYUID": // nothing was copied
		return s.tagged(c, x)
	}

	s.writeRaw([]byte("* OK [" + code + "] Copied\r\n"))
	return b.removeCopied(words[2])
}

// canMoveInSteps reports whether COPY will name the copied messages (RFC 4315 section 3), and the user can then remove them.
//
// Cyrus: MOVE needs neither the right to read the target, nor that to set \Deleted (imapd.c, cmd_copy).
func (s *session) canMoveInSteps(to mbox.Entry) bool {
	from, _ := s.active(s.sel.name)
	return !s.sel.fixed && s.rights(to).Has(mbox.Read) && s.rights(from).Has(mbox.DeleteMsg|mbox.Expunge)
}

// moveInOneStep relays the MOVE. Its untagged COPYUID and EXPUNGE responses acknowledge it, so they wait for the replica too.
func (s *session) moveInOneStep(c *command, to mbox.Name) error {
	x := &exchange{tag: c.tag, all: true, removes: true, stores: to}
	source, stop := s.sel.name, s.out.withhold()
	err := s.sel.at.store(x, c.line)
	responses := stop()
	if err != nil {
		return explainLostMove(err, source)
	}

	s.writeRaw(responses)
	return s.tagged(c, x)
}

// explainLostMove takes the result of a MOVE in one step.
func explainLostMove(err error, source mbox.Name) error {
	if errors.Is(err, errLost) {
		err = fmt.Errorf("%w: %w", errUnreplicated, err)
	}
	if errors.Is(err, errUnreplicated) {
		return fmt.Errorf("%w; if the backend is lost now, the moved messages may need unexpunge in %q on its replica", err, source)
	}
	return err
}

// maxWithheld is enough for the responses to a MOVE of a million messages.
const maxWithheld = 20 << 20

// withheld collects responses in place of the client.
type withheld struct{ buf bytes.Buffer }

func (w *withheld) Write(p []byte) (int, error) {
	if w.buf.Len()+len(p) > maxWithheld {
		return 0, errors.New("too many responses wait for the replica")
	}
	return w.buf.Write(p)
}

func (w *writer) withholds() bool {
	_, held := w.dst.(*withheld)
	return held
}

// withhold sends the client nothing more until stop is called, which returns what was written meanwhile.
func (w *sharedWriter) withhold() (stop func() []byte) {
	w.Lock()
	defer w.Unlock()
	_ = w.flush() // the writer keeps its error
	dst, after, held := w.dst, w.after, new(withheld)
	w.dst, w.after = held, nil

	return func() []byte {
		w.Lock()
		defer w.Unlock()
		_ = w.flush()
		w.dst, w.after = dst, after
		return held.buf.Bytes()
	}
}
