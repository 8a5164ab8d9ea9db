package imap

import (
	"errors"
	"fmt"
	"time"

	"murder/internal/imapwire"
)

// relay passes a command about messages on to the backend of the selected mailbox, literals and all, and returns
// before the answer, which the pump relays. Commands that the client has sent in one piece go on in one piece: the last
// of them is sent when the driver waits (see push).
func (s *session) relay(c *command) error {
	s.noteCondstore(c.name, c.line[c.args:])
	if s.tooBig(c) {
		return s.refuseLiteral(c, errTooBig)
	}
	if c.open && !c.takesLiteral(c.line) {
		return s.refuseLiteral(c, errMisplaced)
	}
	s.sel.unsilence(c)
	b := s.sel.at
	if c.savesResult() {
		b.forbidResume(reasonSavedSearch)
	}
	b.room()
	x := &exchange{tag: c.tag, all: true, brief: c.brief(), removes: c.removes(), finish: func(st imapwire.Status) {
		s.srv.metrics.command(c, st.String(), "")
		b.count(st)
	}}
	x.effect, x.shares, x.unlocked = s.effectOf(c), c.sharesWait(), respondsUnlocked(c.name)
	if c.open {
		x.more = make(chan struct{}, 1)
	}
	if err := b.begin(x); err != nil {
		return s.refuseLiteral(c, fmt.Errorf("%w: %w", errBackendDown, err))
	}
	return s.stream(c, b, x, c.line)
}

// stream queues a command whose first line is head for b while it arrives from the client. A
// synchronising literal waits for the backend's consent, which the pump relays; if the backend
// refuses instead, the client does not send the rest of its command. When the backend is lost, what
// the client still sends of this command is dropped. The error is about the client only.
func (s *session) stream(c *command, b *conn, x *exchange, head []byte) error {
	err := s.streamOn(c, b, x, head)
	if errors.Is(err, errTooBig) || errors.Is(err, errMisplaced) || errors.Is(err, errUnclosed) {
		return s.giveUp(c, b, x, err)
	}
	return err
}

// streamOn is stream from the line text on. No line goes to b that announces a message beyond our limit.
func (s *session) streamOn(c *command, b *conn, x *exchange, text []byte) error {
	for {
		if s.tooBig(c) {
			return errTooBig
		}
		if c.open && !c.verb.stream && !c.takesLiteral(text) {
			return errMisplaced
		}
		if c.verb.stream && unclosed(text) {
			return errUnclosed
		}
		if !c.open {
			_ = b.out.put(text) // whoever flushes finds a fault
			_ = b.out.put([]byte("\r\n"))
			return nil
		}
		if !b.announce(x, text, !c.lit.NonSync) {
			return s.refuseLiteral(c, nil)
		}
		if err := s.copyLiteral(c, b); err != nil {
			return err
		}
		text = s.buf
	}
}

// copyLiteral passes the next literal, which has been granted, to b as it arrives, and reads the line
// behind it into s.buf. The error is about the client only.
func (s *session) copyLiteral(c *command, b *conn) error {
	left := c.lit.Size
	var armed time.Time
	arm := func() {
		armed = time.Now()
		s.allow(s.cfg.Limits.Idle)
	}
	s.in.OnWait = func() { // within the line behind it too
		arm()
		b.out.flush()
	}
	defer func() { s.in.OnWait = nil }()
	err := s.in.CopyN(c.lit.Size, func(p []byte) error {
		// A lost backend is found out at the end, unless that is far away.
		if b.out.put(p) != nil && left > maxSwallow {
			return errFlood
		}
		left -= int64(len(p))
		// Neither is silent: the client sends, and the backend cannot answer yet.
		b.extend()
		if time.Since(armed) > time.Second {
			arm()
		}
		return nil
	})
	if err != nil {
		err = errors.Join(errClient, err)
	} else {
		s.buf, err = s.nextLine(s.buf[:0], c)
	}
	if err != nil {
		// The backend must never see a complete command that the client has not sent.
		b.hangUp(err)
	}
	return err
}
