package imap

import (
	"bytes"
	"fmt"
	"strings"

	"murder/internal/imapwire"
	"murder/internal/mbox"
)

// copyMessages executes COPY, MOVE and their UID forms. Within one server they are relayed (but see movewithin.go);
// between two, messages go from one to the other through here (see copyacross.go). bulkcopy.go splits large ones.
func (s *session) copyMessages(c *command) error {
	if !c.Accept(' ') {
		return fmt.Errorf("%w: a set of messages is needed", imapwire.ErrSyntax)
	}
	set, err := c.Astring(true)
	if err != nil {
		return err
	}
	ext, err := c.Arg()
	if err != nil {
		return err
	}
	if err := c.Finish(); err != nil {
		return err
	}
	if !isSequenceSet(set) {
		return fmt.Errorf("%w: a set of messages is needed", imapwire.ErrSyntax)
	}
	e, err := s.findTarget(c, s.resolve, ext)
	if err != nil {
		return err
	}
	if err := s.admitWrite(e.Location.Server()); err != nil {
		return err
	}

	large, err := s.planBulk(c, set, ext, e)
	if err != nil {
		return err
	}
	if large != nil {
		return large.run()
	}
	if !s.srv.same(e.Location.Server(), s.sel.at.server) {
		return s.copyAcross(c, set, ext, e)
	}
	if c.removes() && s.cfg.Replication.Synchronous(s.sel.at.server) {
		return s.moveWithin(c, e)
	}
	x := &exchange{tag: c.tag, all: true, removes: c.removes(), stores: e.Name}
	if err := s.sel.at.store(x, c.line); err != nil {
		return err
	}
	return s.tagged(c, x)
}

// store sends a whole COPY or MOVE, and waits for its response and for the replica.
func (c *conn) store(x *exchange, line []byte) error {
	if err := c.do(x, func(string) []byte { return append(bytes.Clone(line), "\r\n"...) }); err != nil {
		return err
	}
	return c.awaitReplica(x)
}

// isSequenceSet reports whether set is one (RFC 9051 section 9), or "$" (RFC 5182).
func isSequenceSet(set string) bool {
	return set == "$" || set != "" && strings.Trim(set, "0123456789:,*") == ""
}

// mayCopy checks the rights before anything is done: the user may insert there and, for a move,
// remove here.
func (s *session) mayCopy(to mbox.Entry, move bool) error {
	_, err := s.allowed(to, func(to mbox.Entry) error {
		switch {
		case !s.visible(to):
			return errNoMailbox
		case !s.cfg.Namespace.IsMail(to.Name):
			return no("CANNOT", "This mailbox cannot hold mail")
		case !s.rights(to).Has(mbox.Insert):
			return errPermission
		}
		return nil
	})
	if err != nil || !move {
		return s.tryCreate(err)
	}
	if s.sel.fixed { // else the copy would stay, and come again with each attempt
		return no("READ-ONLY", "Mailbox is open read only")
	}
	from, _ := s.active(s.sel.name)
	from.Name = s.sel.name
	_, err = s.allowed(from, func(from mbox.Entry) error {
		if !s.rights(from).Has(mbox.DeleteMsg | mbox.Expunge) {
			return errPermission
		}
		return nil
	})
	return err
}
