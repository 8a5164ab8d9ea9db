package imap

import (
	"errors"
	"slices"
	"strconv"
	"time"

	"murder/internal/locate"
	"murder/internal/mbox"
)

// A session outlives the connection to the backend of its selected mailbox. It detaches when the mailbox is held or has moved,
// or when the connection is lost while it has a current snapshot and owes the client no response. It stays in the selected
// state, with the closed connection as sel.at, until it resumes (see resume.go). Whenever the client's view might become
// wrong, the session is closed instead.

const (
	// A session that loses maxLosses connections within lossWindow is closed: it may be what crashes the backend.
	maxLosses  = 3
	lossWindow = time.Minute
)

var (
	// errLeft is why a connection is closed whose mailbox is held or has moved.
	errLeft = errors.New("the mailbox is being moved")
	// errNudged means that the driver was interrupted while it waited for the client, and must call attend.
	errNudged = errors.New("the selected mailbox needs attention")
)

// closeReason is why a session could not outlive its connection.
type closeReason uint8

const (
	reasonNone closeReason = iota
	reasonOff
	reasonUnsupported
	reasonStale
	reasonBusy
	reasonSavedSearch
	reasonNumbers
	reasonOldExpunge
	reasonOlderState
	reasonFailover
	reasonMailbox
	reasonAccount
	reasonTimeout
	reasonLosses
)

func (r closeReason) String() string {
	return [...]string{"", "off", "unsupported", "stale", "busy", "saved_search", "sequence_numbers", "old_expunge", "older_state",
		"failover", "mailbox", "account", "timeout", "losses"}[r]
}

// closure is the end of a session that cannot resume, with the code and text of its BYE.
type closure struct {
	reason     closeReason
	code, text string
}

func (c *closure) Error() string { return c.reason.String() + ": " + c.text }

var (
	mailboxGone = &closure{reasonMailbox, "UNAVAILABLE", "Mailbox moved, renamed or deleted, reconnect"}
	failedOver  = &closure{reasonFailover, "UNAVAILABLE", "Mailbox server failed, reconnect"}
)

// gap is the state of a session that has detached at least once. It is the driver's.
type gap struct {
	planned  bool        // it left its backend, and did not lose it
	failing  time.Time   // the first failed attempt to resume; zero if there was none
	losses   []time.Time // within lossWindow
	stations []station   // the backends that have had the mailbox since the session detached
}

// station is a backend, with the value of Config.LastFence when the mailbox was first seen there.
type station struct {
	server mbox.Server
	fence  int64
}

func (srv *Server) station(server mbox.Server) station {
	st := station{server: server}
	if srv.cfg.LastFence != nil {
		st.fence, _ = srv.cfg.LastFence(server)
	}
	return st
}

// fencedSince reports whether a failover has begun there. A replica can pass every comparison and still lack changes.
func (srv *Server) fencedSince(st station) bool {
	if srv.cfg.LastFence == nil {
		return false
	}
	last, fenced := srv.cfg.LastFence(st.server)
	return fenced || last != st.fence
}

// nudge has the driver call attend before its next command. Any goroutine may call it.
func (s *session) nudge() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.nudged = true
	s.interrupt()
}

// attend does what the selected mailbox needs between two commands: it renews the snapshot, or detaches.
func (s *session) attend() {
	s.mu.Lock()
	s.nudged = false
	s.mu.Unlock()
	switch s.noticeLoss(); {
	case s.sel.at == nil || s.wish() != nil:
	case s.failedOver():
		s.cannotResume(failedOver)
	case s.sel.detached:
	case s.mustLeave():
		s.sel.at.drain()
		s.leaveBackend()
	default:
		s.sel.at.renewSnapshot()
	}
}

// mustLeave reports whether the selected mailbox is held, or on another backend than its connection.
func (s *session) mustLeave() bool {
	r := locate.In(s.cfg.Directory.View(), s.sel.name)
	return r.Held || r.Entry.State == mbox.Active && !s.srv.same(r.Server(), s.sel.at.server)
}

// failedOver reports whether a backend has been fenced since it had the selected mailbox.
func (s *session) failedOver() bool {
	if s.srv.fencedSince(station{s.sel.at.server, s.sel.fence}) {
		return true
	}
	if !s.sel.detached {
		return false
	}
	e, ok := s.active(s.sel.name)
	server := e.Location.Server()
	if ok && !slices.ContainsFunc(s.gap.stations, func(st station) bool { return st.server == server }) {
		s.gap.stations = append(s.gap.stations, s.srv.station(server))
		s.srv.follow.watch(s, s.sel.name, server)
	}
	return slices.ContainsFunc(s.gap.stations, s.srv.fencedSince)
}

// leaveBackend detaches as planned, or ends the session if it could not resume. No command may be outstanding.
func (s *session) leaveBackend() {
	b := s.sel.at
	b.renewSnapshot()
	b.leave()
	if s.noticeLoss(); !s.sel.detached && errors.Is(b.broken(), errLeft) {
		s.end("UNAVAILABLE", "Mailbox moved, reconnect")
	}
}

// leave logs out, and waits until the pump has ended and can tell the client nothing more.
func (c *conn) leave() {
	end := &exchange{hold: true, rests: true} // is never answered
	if c.enqueue(end) != nil {
		return
	}
	c.mu.Lock()
	if c.fault == nil {
		c.fault = errLeft
	}
	c.mu.Unlock()
	c.nc.Leave(c.prefix + strconv.Itoa(c.seq+1) + " LOGOUT\r\n")
	c.hangUp(errLeft)
	<-end.done
}

// whyClose decides whether the session can do without its connection, which has just ended. It is the pump's; c.mu is held.
func (c *conn) whyClose(cause error, clean bool) closeReason {
	_, dismissed := byeAlert(cause)
	switch {
	case c.snap.unfit != reasonNone:
		return c.snap.unfit
	case dismissed:
		return reasonAccount
	case c.census.entry.Name == "":
		return reasonMailbox
	case !clean || errors.Is(cause, errClient) || slices.ContainsFunc(c.queue, func(x *exchange) bool { return !x.rests }):
		return reasonBusy // its outcome is unknown, and no command is sent twice
	case c.snap.stale:
		return reasonStale
	}
	return reasonNone
}

// survivable reports whether the connection has ended in a way that lets its session resume.
func (c *conn) survivable() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.resumable
}

// noticeLoss detaches the session if its connection has ended and it can resume.
func (s *session) noticeLoss() {
	b := s.sel.at
	if b == nil || s.sel.detached || !b.survivable() {
		return
	}
	s.gone(b)
	sel := s.sel
	sel.detached, s.deferred = true, false
	s.setSelected(sel)
	var losses []time.Time
	if s.gap != nil {
		losses = slices.DeleteFunc(s.gap.losses, func(at time.Time) bool { return time.Since(at) > lossWindow })
	}
	cause := b.broken()
	s.gap = &gap{losses: losses, planned: errors.Is(cause, errLeft) || errors.Is(cause, errVanished) || !b.here()}
	s.log().Debug("session detached", "backend", b.server, "err", cause)
	if !s.gap.planned {
		if s.gap.losses = append(losses, time.Now()); len(s.gap.losses) >= maxLosses {
			s.cannotResume(&closure{reasonLosses, "UNAVAILABLE", "Mailbox server lost"})
		}
	}
}

// cannotResume ends the session.
func (s *session) cannotResume(c *closure) {
	if s.wish() != nil {
		return
	}
	s.log().Info("session closed instead of resumed", "backend", s.sel.at.server, "reason", c.reason.String())
	s.srv.metrics.resumes.WithLabelValues("closed", c.reason.String()).Inc()
	s.end(c.code, c.text)
}
