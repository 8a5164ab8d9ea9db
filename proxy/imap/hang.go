package imap

import (
	"context"
	"errors"
	"slices"
	"time"

	"murder/internal/backend"
	"murder/internal/mbox"
)

// A backend that holds only shared folders must not hold up a session whose own mail is elsewhere. While such a backend owes
// a response, the connection is watched, and closed if package backend finds the server hung. That counts as the loss of
// the backend: NO [UNAVAILABLE], and BYE if the selected mailbox was there. A session waits for its home backend as long as
// the limits allow: it has nothing else to do, and a short pause must not disconnect all of that backend's users.

// dependsOn reports whether the session waits for a server even if it is hung.
func (s *session) dependsOn(server mbox.Server) bool { return s.admin || s.isHome(server) }

// connectWatched is Server.connect as the user. It fails once a server that the session does not depend on is hung.
func (s *session) connectWatched(server mbox.Server, hello string) (*backendConn, error) {
	if s.dependsOn(server) {
		return s.srv.connect(s.ctx, server, string(s.user), hello)
	}
	ctx, done := s.cfg.Backends.Watch(s.ctx, server, backend.IMAP)
	defer done()
	so, err := s.srv.connect(ctx, server, string(s.user), hello)
	if err != nil && errors.Is(context.Cause(ctx), backend.ErrHung) {
		err = backend.ErrHung
	}
	return so, err
}

// watch starts to watch the connection, until unwatch; c.mu is held.
func (c *conn) watch() {
	if c.essential || c.watched != nil || c.err != nil {
		return
	}
	waiting, cancel := context.WithCancel(c.s.srv.ctx)
	ctx, done := c.s.cfg.Backends.Watch(waiting, c.server, backend.IMAP)
	stop := context.AfterFunc(ctx, func() { c.abandon(waiting) })
	c.watched = func() { stop(); cancel(); done() }
}

// unwatch is called when the backend owes nothing any more; c.mu is held.
func (c *conn) unwatch() {
	if c.watched != nil {
		c.watched()
		c.watched = nil
	}
}

// abandon closes the connection to a hung server, unless waiting ends or the server recovers first. A command that may
// legitimately be silent for long, such as SEARCH or COPY, gets BackendReply more.
func (c *conn) abandon(waiting context.Context) {
	for since := time.Now(); ; {
		select {
		case <-waiting.Done():
			return
		case <-time.After(backend.LastChance):
		}
		hung := c.s.cfg.Backends.Hung(c.server, backend.IMAP)
		c.mu.Lock()
		long := slices.ContainsFunc(c.queue, func(x *exchange) bool { return !x.brief && x.stall > c.s.cfg.Limits.BackendReply })
		over := waiting.Err() != nil
		if !over && !hung {
			c.unwatch()
			c.watch()
		}
		c.mu.Unlock()
		switch {
		case over, !hung:
			return
		case !long, time.Since(since) >= c.s.cfg.Limits.BackendReply:
			c.hangUp(backend.ErrHung)
			return
		}
	}
}

// brief reports whether a working backend starts its response to the command at once.
func (c *command) brief() bool {
	switch c.name {
	case "NOOP", "CHECK", "UNSELECT", "FETCH", "UID FETCH", "STORE", "UID STORE":
		return true
	}
	return false
}
