package imap

import (
	"errors"
	"time"

	"murder/internal/imapclient"
	"murder/internal/imapwire"
	"murder/internal/locate"
	"murder/internal/mbox"
)

const (
	// tidyWithin is how long the end of one session may keep the next from its connection.
	tidyWithin = time.Second
	// welcomeWithin is how long a connection that has been kept may take to say that it is alive.
	welcomeWithin = 2 * time.Second
)

// heir is the connection that outlives its session, and its place.
type heir struct {
	*conn
	place *place
}

// bequeath gives the connection to the user's home backend a place, if nobody could tell it from a new one. It is called
// before the client hears that the session is over: his next one may come at once.
//
// Where the backends alone know the passwords (see PassThrough), each login asks one by a connection that the session
// then uses. That is never kept: the next login has to ask again, and brings its own. If the frontend remembers
// passwords, it is the one who checks them, and the sessions have connections of its own identity, which are kept.
func (s *session) bequeath() {
	if s.admin || len(s.conns) == 0 || s.srv.warm.off() {
		return
	}
	inbox, _ := s.cfg.Directory.View().Get(s.view.Inbox())
	if c := s.at(inbox.Location.Server()); c != nil && inbox.State == mbox.Active {
		if p := s.reserve(c); p != nil {
			s.heir = &heir{c, p}
		}
	}
}

// reserve returns a place for a connection to the user's home backend, nil if it cannot be kept.
func (s *session) reserve(c *conn) *place {
	switch {
	case c.byUser || c.broken() != nil || locate.Held(s.cfg.Directory.View(), s.view.Inbox()):
		return nil
	case s.traces || !c.caps.Has("UNSELECT"): // CLOSE would expunge
		s.srv.metrics.cooled.WithLabelValues("state").Inc()
		return nil
	case s.cfg.Backends.Settings(c.server).MaxConns > 0: // it might be the one that a delivery lacks
		s.srv.metrics.cooled.WithLabelValues("full").Inc()
		return nil
	}

	maxAge := warmMost
	if c.groups == "" && s.srv.follow.usesGroups() {
		maxAge = warmUnknownGroups
	}
	return s.srv.warm.reserve(claim{s.view.Inbox(), c.server, c.groups, c.shows}, c.login, maxAge)
}

// claim returns what the session needs of a warm connection to a server.
func (s *session) claim(server mbox.Server) claim {
	return claim{s.view.Inbox(), server, groupList(s.groups), s.enabled}
}

// replaceable reports whether the session has enabled more than c has, and a warm connection has exactly that. Extensions
// cannot be turned off, so upgrading c would cost the user's next plain session a login.
func (s *session) replaceable(c *conn) bool {
	return s.enabled&^c.shows != 0 && !s.admin && s.srv.warm.has(s.claim(c.server))
}

// swap exchanges an unused connection for a warm one. It returns c if there is none.
func (s *session) swap(c *conn) *conn {
	other := s.inherit(c.server)
	if other == nil {
		return c
	}
	if p := s.reserve(c); p != nil {
		so := c.detach()
		if s.srv.warm.fill(p, so); so != nil {
			s.gone(c)
			return other
		}
	}
	s.drop(c)
	return other
}

// tidy makes an heir like a new connection, and puts it into its place. The client has gone, and the session is over but for
// this.
func (s *session) tidy(h *heir) {
	late := time.AfterFunc(tidyWithin, func() { h.nc.Close() })
	clean := h.proven()
	if clean && s.sel.at == h.conn {
		s.deselect()
		x := &exchange{quiet: true, stall: tidyWithin}
		err := h.do(x, func(tag string) []byte { return []byte(tag + " UNSELECT\r\n") })
		st, _, _ := imapwire.ParseStatus(x.tagged)
		clean = err == nil && st == imapwire.OK
	}
	var so *backendConn
	if late.Stop() && clean {
		s.pumps.Wait()
		so = h.detach()
	}
	if so == nil {
		h.close()
	}
	s.srv.warm.fill(h.place, so)
}

// detach takes the connection away from its session; nil if that cannot be done.
func (c *conn) detach() *backendConn {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.over() != nil || len(c.queue) > 0 || c.pumping || c.parked != 0 || len(c.in.Buffered()) > 0 {
		return nil
	}
	c.err = errors.New("kept for the next session")
	c.in.OnWait, c.in.Owner = nil, nil
	c.nc.SetDeadline(time.Time{})
	kept := &imapclient.Conn{Server: c.server, Net: c.nc, In: c.in, Caps: c.caps, TagPrefix: c.prefix, TagSeq: c.seq, Opened: c.login}
	return &backendConn{Conn: kept, groups: c.groups, enabled: c.enabled, shows: c.shows}
}

// inherit gives a session that needs a connection to a server the one that has been kept for its user there, nil if there is
// none. Who comes is said ahead of the first command, in one packet with it if it may be sent again: the answer shows that
// the connection is alive.
func (s *session) inherit(server mbox.Server) *conn {
	if s.admin || s.srv.warm.off() {
		return nil
	}
	inbox, _ := s.cfg.Directory.View().Get(s.view.Inbox())
	if inbox.State != mbox.Active || inbox.Location.Server() != server {
		return nil
	}
	hello, err := s.introduction()
	if err != nil {
		return nil // which the new connection will tell
	}
	so := s.srv.warm.take(s.claim(server))
	if so == nil {
		return nil
	}
	if hello == "" || !so.Caps.Has("ID") {
		hello = "NOOP"
	}
	c := s.newConn(so)
	c.hello, c.untried, c.asked = hello, true, true
	return c
}

// proven reports whether the connection, if it has been kept, is alive.
func (c *conn) proven() bool {
	if c.untried {
		hello := c.hello
		c.hello, c.untried = "", false
		c.welcome = &exchange{quiet: true, stall: welcomeWithin}
		_ = c.do(c.welcome, func(tag string) []byte { return []byte(tag + " " + hello + "\r\n") }) // without an answer it is not welcome
	}
	return c.welcomed()
}

// welcomed reports whether the connection, if it has been kept, has answered as one that is alive, once a command has been
// given on it. It does so once.
func (c *conn) welcomed() bool {
	x := c.welcome
	if x == nil {
		return true
	}
	c.welcome = nil
	if st, _, _ := imapwire.ParseStatus(x.tagged); x.err != nil || st != imapwire.OK {
		c.s.srv.metrics.cooled.WithLabelValues("lost").Inc()
		return false
	}
	c.s.reachedHome = true
	if !c.s.inherited {
		c.s.inherited = true
		c.s.srv.metrics.reused.WithLabelValues(string(c.server)).Inc()
	}
	return true
}
