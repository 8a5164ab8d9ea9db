package imap

import (
	"fmt"
	"strings"

	"murder/internal/auth"
	"murder/internal/imapwire"
	"murder/internal/mbox"
)

// rename executes RENAME at the old name's backend, subtree and all. With a location, which only
// administrators may give, it moves the mailbox instead (see move.go).
func (s *session) rename(c *command) error {
	from, err := c.Arg()
	if err != nil {
		return err
	}
	to, err := c.Arg()
	if err != nil {
		return err
	}
	if !c.AtEnd() {
		word, err := c.Arg()
		if err != nil {
			return err
		}
		if err := c.Finish(); err != nil {
			return err
		}
		return s.renameTo(c, from, to, word)
	}
	name, err := s.view.Internal(mbox.Extern(s.normalized(to)))
	if err != nil {
		return errBadName
	}
	if err := s.vacant(name); err != nil {
		return err
	}
	var source mbox.Name
	x, err := s.atPlace(s.normalized(from), func(e mbox.Entry) (*exchange, error) {
		if s.inboxLocked(e.Name) && !s.inboxLocked(name) {
			return nil, no("CANNOT", "The user is locked: first lock the new name too, with murderctl user lock --force")
		}
		above, found, err := s.ancestor(name)
		if err != nil {
			return nil, err
		}
		if found && !s.srv.same(above.Location.Server(), e.Location.Server()) {
			return nil, no("CANNOT", "The new place is on another server")
		}
		if err := s.clearName(name, e.Name); err != nil {
			return nil, err
		}
		source = e.Name
		before, complaint := s.cfg.Directory.View(), ""
		x := &exchange{tag: c.tag, stall: s.cfg.Limits.BackendStall, removes: true, take: func(line []byte) bool {
			if mupdateFailed(line) {
				complaint = string(line)
			}
			return false
		}}
		x.changes = []mbox.Stored{changeOf(e.Name), changeOf(name)}
		err = s.ask(e.Location.Server(), false, x, func(tag string) []byte {
			raw := appendName(appendName([]byte(tag+" RENAME"), from), to)
			return append(raw, "\r\n"...)
		})
		if strings.EqualFold(from, "INBOX") && s.cfg.Replication.Synchronous(e.Location.Server()) {
			err = explainLostMove(err, e.Name)
		}
		if err == nil && mupdateFailed(x.tagged) {
			old, made := s.stoppedAt(before, e, name, complaint)
			s.rollBack(e.Location.Server(), old, made)
			return nil, refusalOf(x.tagged)
		}
		if err == nil && strings.EqualFold(from, "INBOX") { // Cyrus creates the new name, and moves the messages
			err = s.closeNewShared(before, e.Location.Server(), name)
		}
		return x, err
	})
	if err != nil {
		return err
	}
	s.special.forget()
	if st, _, _ := imapwire.ParseStatus(x.tagged); st == imapwire.OK {
		if s.view.Owns(name) { // another user's folder may now be the client's own
			s.auditOpen(source)
		}
		s.freeName(source)
	}
	return s.conclude(c, x)
}

// inboxLocked reports whether name is the inbox of a locked user. A lock belongs to a name, so a rename would escape it.
func (s *session) inboxLocked(name mbox.Name) bool {
	owner, _ := s.cfg.Namespace.Owner(name)
	return name.IsInbox() && s.cfg.Auth.CheckLock(auth.Account{Name: string(owner)}) != nil
}

// renameTo executes "RENAME name name location": between partitions of a server, or to another.
func (s *session) renameTo(c *command, from, to, word string) error {
	if !s.admin {
		return no("NOPERM", "Only administrators can move mailboxes")
	}
	if from != to {
		return no("CANNOT", "Rename and move in separate commands")
	}
	want, err := s.location(word)
	if err != nil {
		return err
	}
	e, err := s.resolve(from)
	if err != nil {
		return err
	}
	if server := want.Server(); server != "" && server != e.Location.Server() {
		return s.move(c, []mbox.Entry{e}, want)
	}
	if want.Partition() == "" {
		return ok("Mailbox is already on that server")
	}
	x := &exchange{tag: c.tag, changes: []mbox.Stored{changeOf(e.Name)}}
	err = s.ask(e.Location.Server(), false, x, func(tag string) []byte {
		raw := appendName(appendName([]byte(tag+" RENAME"), from), to)
		// Cyrus: the location must be an atom.
		return fmt.Appendf(raw, " %s\r\n", want.Partition())
	})
	if err != nil {
		return err
	}
	return s.conclude(c, x)
}
