package imap

import (
	"bytes"
	"errors"

	"murder/internal/imapwire"
	"murder/internal/locate"
	"murder/internal/mbox"
)

// selection is the mailbox that a session has selected. The driver writes it with the session's lock.
type selection struct {
	at        *conn     // the connection to its backend; nil: nothing is selected
	name      mbox.Name // in the map
	ext       string    // as the client named it
	fence     int64     // Config.LastFence of that backend when the mailbox was selected
	validity  uint32    // UIDVALIDITY
	fixed     bool      // it is read only: EXAMINE, or too few rights
	examined  bool
	detached  bool // at is closed, and the session can resume (see detach.go)
	untold    bool // it has resumed for CLOSE, and the client does not know what has changed
	flagsSent bool // a resume has sent flags
}

// selectMailbox executes SELECT and EXAMINE (RFC 9051 section 6.3.2). The client sees what the
// backend says, and exactly one CLOSED code when another mailbox was open (RFC 7162 section
// 3.2.11): from the backend when both are there, else from us. Whatever fails, the old mailbox is closed,
// unless its own backend does not understand the command.
func (s *session) selectMailbox(c *command) error {
	ext, err := c.mailbox()
	if err == nil {
		err = c.NoLiterals()
	}
	if err != nil {
		return err
	}
	s.noteCondstore(c.name, c.Rest())
	ext = s.normalized(ext)
	x, err := s.atPlace(ext, func(e mbox.Entry) (*exchange, error) { return s.selectAt(c, ext, e) })
	if err != nil {
		s.leaveMailbox()
		if errors.Is(err, mbox.ErrBadName) {
			err = errNoMailbox
		}
		return err
	}
	return s.tagged(c, x)
}

// selectAt opens a mailbox at its backend. That connection is made first, so that a backend that
// cannot be reached costs little.
func (s *session) selectAt(c *command, ext string, e mbox.Entry) (*exchange, error) {
	server := e.Location.Server()
	b, err := s.toFor(server, c.verb.idempotent)
	if err != nil {
		return nil, err
	}
	here, old, fence := s.sel.at == b, s.selection(), s.srv.station(server).fence
	if here {
		// The backend closes the old mailbox by itself, and says so.
		s.deselect()
	} else {
		s.leaveMailbox()
	}
	x := &exchange{tag: c.tag, all: true, opens: &e, stall: s.cfg.Limits.BackendReply}
	finishResync := s.watchResync(x, c.Rest(), e)
	late := s.srv.suspectWhenLate(server)
	err = s.ask(server, c.verb.idempotent, x, func(string) []byte {
		return append(bytes.Clone(c.line), "\r\n"...)
	})
	late.Stop()
	if err != nil {
		return nil, err
	}
	switch st, code, _ := imapwire.ParseStatus(x.tagged); {
	case st == imapwire.OK:
		s.auditOpen(e.Name)
		s.opened(selection{at: s.at(server), name: e.Name, ext: ext, fence: fence, examined: c.name == "EXAMINE",
			validity: x.state.validity, fixed: imapwire.CodeName(code) == "READ-ONLY"})
		if bytes.Contains(bytes.ToUpper(c.Rest()), []byte("VENDOR.")) { // Cyrus: VENDOR.CMU-INCLUDE-EXPUNGED shows other messages
			s.sel.at.forbidResume(reasonUnsupported)
		}
		return x, finishResync()
	case st == imapwire.Bad && here && s.at(server) == b:
		s.opened(old) // Cyrus: what is not understood closes nothing
	}
	return x, nil
}

// selectedName returns the name of the selected mailbox in the session's encoding, which ENABLE may have changed since SELECT.
func (s *session) selectedName() string {
	if ext, ok := s.view.External(s.sel.name); ok {
		return string(ext)
	}
	return s.sel.ext
}

// opened notes which mailbox is selected.
func (s *session) opened(sel selection) {
	s.setSelected(sel)
	s.srv.follow.watch(s, sel.name, sel.at.server)
	sel.at.setSelected(true)
	if locate.Held(s.cfg.Directory.View(), sel.name) { // since the lookup, so Occupants has missed it
		s.nudge()
	}
}

// deselect notes that nothing is selected; what the backend thinks is the caller's business.
func (s *session) deselect() {
	if s.sel.at == nil {
		return
	}
	s.sel.at.setSelected(false)
	s.srv.follow.unwatch(s, s.sel.name)
	s.setSelected(selection{})
}

// setSelected notes what is selected, and the phase that follows from it.
func (s *session) setSelected(sel selection) {
	s.phase = authed
	if sel.at != nil {
		s.phase = selected
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.sel = sel
}

// selection copies what is selected, whoever writes it.
func (s *session) selection() selection {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.sel
}

// leaveMailbox closes the selected mailbox at its backend, without expunging, and tells the client.
func (s *session) leaveMailbox() {
	b := s.sel.at
	if b == nil {
		return
	}
	s.deselect()
	done := false
	if b.caps.Has("UNSELECT") {
		x := &exchange{all: true, stall: s.cfg.Limits.BackendReply}
		err := b.do(x, func(tag string) []byte { return []byte(tag + " UNSELECT\r\n") })
		st, _, _ := imapwire.ParseStatus(x.tagged)
		done = err == nil && st == imapwire.OK
	}
	if !done {
		s.drop(b) // CLOSE would expunge
	}
	s.writeRaw([]byte("* OK [CLOSED] Previous mailbox closed\r\n"))
}

// unselect executes CLOSE and UNSELECT.
func (s *session) unselect(c *command) error {
	old, effect := s.selection(), s.effectOf(c)
	b := old.at
	s.deselect() // from here the loss of this backend is no longer the end
	x := &exchange{tag: c.tag, all: true, brief: c.brief(), effect: effect}
	err := b.do(x, func(string) []byte { return append(bytes.Clone(c.line), "\r\n"...) })
	if err != nil {
		s.drop(b)
		if c.name == "UNSELECT" {
			return ok("Completed") // nothing can be lost by it
		}
		return err
	}
	if st, _, _ := imapwire.ParseStatus(x.tagged); st != imapwire.OK {
		if s.opened(old); old.untold {
			s.cannotResume(mailboxGone)
		}
	}
	return s.tagged(c, x)
}

// noop executes NOOP: the backend of the selected mailbox tells its news.
func (s *session) noop(c *command) error {
	if s.sel.at == nil || s.sel.detached {
		return ok("Completed")
	}
	return s.relay(c)
}
