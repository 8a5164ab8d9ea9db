package imap

import (
	"bufio"
	"context"
	"sync/atomic"
	"time"

	"murder/internal/backend"
	"murder/internal/locate"
	"murder/internal/mbox"
)

// Once the password is verified, the login at the home backend runs while the client's next command is on its way. The connection
// belongs to the session only when a command needs it, so a session that never does is not affected by its fate.

const (
	// earlyFor is how long the connection waits for that command.
	earlyFor = 2 * time.Second
	// earlyGrace lets the login finish after its session has ended, because Cyrus logs an interrupted TLS handshake as an error.
	earlyGrace = time.Second
)

// earlyLogin is a login that no command has needed yet.
type earlyLogin struct {
	server mbox.Server
	hello  string
	cancel context.CancelFunc
	conn   chan *backendConn // unbuffered; closed when there is none to come
	err    error             // set before conn is closed
	failed atomic.Bool
	unused chan struct{} // closed when the session does not want it
}

// at reports whether there is an early login at a server.
func (e *earlyLogin) at(server mbox.Server) bool { return e != nil && e.server == server }

// loginEarly starts the login, unless the session has another way to a connection, or connections are scarce.
func (s *session) loginEarly() {
	inbox := locate.In(s.cfg.Directory.View(), s.view.Inbox())
	server := inbox.Server()
	hello, err := s.introduction()
	switch {
	case err != nil, s.srv.lazyLogin, s.admin, s.byAdmin, inbox.Status != locate.Found, len(s.conns) > 0:
		return
	case len(s.in.Buffered()) > 0: // the next command is here already
		return
	case !s.srv.warm.wants(s.view.Inbox(), server), s.cfg.Backends.Settings(server).MaxConns > 0:
		return
	}

	ctx, cancel := context.WithCancel(s.srv.ctx)
	e := &earlyLogin{server: server, hello: hello, cancel: cancel, conn: make(chan *backendConn), unused: make(chan struct{})}
	user := string(s.user)
	s.early = e
	s.srv.work.Go(func() {
		defer s.guard("early login")
		e.run(ctx, s.srv, user)
	})
}

func (e *earlyLogin) run(ctx context.Context, srv *Server, user string) {
	defer e.cancel()
	defer close(e.conn)
	so, err := srv.connect(ctx, e.server, user, e.hello)
	if err != nil {
		e.err = err
		e.failed.Store(true)
		return
	}

	select {
	case e.conn <- so:
		return
	case <-e.unused:
	case <-ctx.Done():
	case <-time.After(earlyFor):
	}
	so.Logout()
}

// dropEarly gives up the early login, if there is one.
func (s *session) dropEarly() {
	if e := s.early; e != nil {
		s.early = nil
		close(e.unused)
		time.AfterFunc(earlyGrace, e.cancel)
	}
}

// claimEarly returns the result of the early login, or nil and no error if a new login is needed. A failure counts only
// if the command has waited for it.
func (s *session) claimEarly(hello string) (*backendConn, error) {
	e := s.early
	defer s.dropEarly()
	if e.failed.Load() || s.cfg.Backends.Hung(e.server, backend.IMAP) {
		return nil, nil
	}

	var so *backendConn
	select {
	case so = <-e.conn:
	case <-s.ctx.Done():
		return nil, s.ctx.Err()
	}
	if so == nil {
		return nil, e.err
	}

	view := s.cfg.Directory.View()
	if locate.OffLimits(view, e.server) || locate.IsFenced(view, e.server) || !so.In.Quiet() || so.Net.Unasked(bufio.NewReader(so.Net)) != nil {
		so.Net.Close()
		return nil, nil
	}
	if hello != e.hello { // the client has sent ID meanwhile
		so.Hello = hello
	}
	return so, nil
}
