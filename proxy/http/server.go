// Package http is the frontend for CalDAV, CardDAV and JMAP. It authenticates each request, looks up the user's INBOX,
// and passes the request to that backend under the proxy identity. It parses no body, except for the methods and accounts of JMAP.
//
// Unlike Cyrus's frontend it does not route by the mailbox in the path: a backend refuses every user whose INBOX is
// elsewhere (Cyrus: my_caldav_auth in imap/http_caldav.c), so only the user's own backend can serve them.
package http

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httputil"
	"slices"
	"time"

	"murder/internal/limit"
	"murder/internal/listen"
	"murder/internal/locate"
	"murder/proxy/login"
)

const (
	maxHeader     = 128 << 10 // twice the largest token that package auth accepts
	headerTimeout = time.Minute
	moveWait      = 5 * time.Second // as in IMAP
	movePoll      = 50 * time.Millisecond
)

// Server serves HTTP/1.1 clients. Its methods may be called from any goroutine.
type Server struct {
	cfg       login.Config
	metrics   metrics
	tlsLog    listen.TLSFailures
	gate      listen.Gate[*session]
	requests  *limit.Users
	locator   locate.Locator
	http      *http.Server
	proxy     *httputil.ReverseProxy
	transport *http.Transport

	// nil without AllowAnonymous
	anonymousTransport *http.Transport
}

// New returns a server that listens on nothing yet. Of cfg.Limits it uses Connections, PerAddress, Barrier, Idle
// (default 5m, also for a stalled request) and PerUser, which counts concurrent requests.
func New(cfg login.Config) (*Server, error) {
	if cfg.Directory == nil || cfg.Backends == nil || cfg.Auth == nil {
		return nil, errors.New("http: a directory, backends and authentication are required")
	}
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler)).With("protocol", "http")
	cfg.Limits.Idle = cmp.Or(cfg.Limits.Idle, 5*time.Minute)
	barrier := cmp.Or(cfg.Limits.Barrier, 2*time.Second)

	s := &Server{cfg: cfg, metrics: newMetrics(cfg.Metrics), requests: limit.NewUsers(cfg.Limits.PerUser)}
	s.gate.Log = cfg.Logger
	s.gate.Limit = listen.NewSlots(listen.Limits{
		Total: cmp.Or(cfg.Limits.Connections, 10000), PerAddress: cfg.Limits.PerAddress, Grace: listen.LoginGrace,
	}, cfg.Logger)
	s.locator = locate.Locator{
		Directory: cfg.Directory, Timeout: barrier, Limiter: locate.NewLimiter(cfg.Directory, barrier, func(time.Duration, error) {}),
		Changed: nextPoll, MoveWait: moveWait,
	}
	s.transport = s.newTransport()
	s.proxy = &httputil.ReverseProxy{
		Rewrite: rewrite, Transport: watchedTransport{s}, ModifyResponse: s.checkResponse, ErrorHandler: s.proxyFailed,
		BufferPool: new(buffers), ErrorLog: slog.NewLogLogger(cfg.Logger.Handler(), slog.LevelInfo),
	}
	s.http = &http.Server{
		Handler: http.HandlerFunc(s.handle), DisableGeneralOptionsHandler: true,
		MaxHeaderBytes: maxHeader, ReadHeaderTimeout: headerTimeout, IdleTimeout: cfg.Limits.Idle,
		ConnContext: func(_ context.Context, conn net.Conn) context.Context { return conn.(*session).ctx },
		ConnState:   func(conn net.Conn, state http.ConnState) { conn.(*session).busy.Store(state == http.StateActive) },
		ErrorLog:    slog.NewLogLogger(cfg.Logger.Handler(), slog.LevelError),
	}
	return s, nil
}

// nextPoll makes a lookup poll the local map while it waits for a move. That is too rare to follow the map's changes for.
func nextPoll() <-chan struct{} {
	due := make(chan struct{})
	time.AfterFunc(movePoll, func() { close(due) })
	return due
}

// Serve accepts connections from ln until the server is shut down, which returns nil, or ln fails. With a TLS
// configuration it serves HTTPS.
func (s *Server) Serve(ln net.Listener, implicit *tls.Config) error {
	return s.gate.Serve(ln, func(sock net.Conn) { s.serve(sock, implicit) })
}

const tooManyConnections = "HTTP/1.1 503 Service Unavailable\r\nRetry-After: " + retryAfter + "\r\nConnection: close\r\nContent-Length: 0\r\n\r\n"

// serve admits one connection, hands it to net/http, and returns when that has closed it.
func (s *Server) serve(sock net.Conn, implicit *tls.Config) {
	defer sock.Close()
	peer, local, proxyTLS, err := s.gate.Limit.Named(sock, s.cfg.Proxies)
	if err != nil {
		listen.LogBadHeader(s.cfg.Logger, err)
		return
	}
	c := s.newSession(sock, peer, local, implicit)
	defer c.cancel()
	if proxyTLS && s.cfg.ProxiesEndTLS {
		c.secure, c.client.ProxyTLS = true, true
	}
	slot, leave, err := s.gate.Enter(peer.Addr(), c, c.Cut)
	if err != nil {
		s.metrics.refused.Inc()
		if implicit == nil {
			_, _ = io.WriteString(c, tooManyConnections) // the connection is closed either way
		}
		return
	}
	c.slot = slot
	defer leave()
	s.metrics.sessions.Inc()
	defer s.metrics.sessions.Dec()
	if err := c.handshake(); err != nil {
		c.tlsFailed(err)
		return
	}
	_ = s.http.Serve(&oneConn{next: c, addr: sock.LocalAddr()}) // returns net.ErrClosed from the second Accept
	<-c.closed
}

// oneConn is a listener that yields a single connection. It lets the gate do the accepting, as for the other protocols.
type oneConn struct {
	next net.Conn
	addr net.Addr
}

func (l *oneConn) Accept() (net.Conn, error) {
	conn := l.next
	if l.next = nil; conn == nil {
		return nil, net.ErrClosed
	}
	return conn, nil
}

func (l *oneConn) Close() error   { return nil }
func (l *oneConn) Addr() net.Addr { return l.addr }

// Dismiss ends the present sessions, each once it is idle, and continues to accept new ones.
func (s *Server) Dismiss(ctx context.Context) error { return s.gate.Dismiss(ctx) }

// Shutdown stops accepting, closes idle connections and waits for running requests. When ctx ends first it interrupts
// them and returns ctx's error.
func (s *Server) Shutdown(ctx context.Context) error {
	s.http.SetKeepAlivesEnabled(false)
	defer s.transport.CloseIdleConnections()
	if s.anonymousTransport != nil {
		defer s.anonymousTransport.CloseIdleConnections()
	}
	return s.gate.Shutdown(ctx)
}

// Sessions lists the client connections, oldest first, each with the user and backend of its latest request.
func (s *Server) Sessions() []login.Info {
	var infos []login.Info
	for _, c := range s.gate.Inside() {
		infos = append(infos, c.info())
	}
	slices.SortFunc(infos, func(a, b login.Info) int { return cmp.Or(a.Since.Compare(b.Since), cmp.Compare(a.ID, b.ID)) })
	return infos
}

// SessionCount returns the number of client connections.
func (s *Server) SessionCount() int { return len(s.gate.Inside()) }

// Kick closes a connection; false means that there is none with this id. HTTP cannot tell the client the reason.
func (s *Server) Kick(id, _ string) bool {
	for _, c := range s.gate.Inside() {
		if c.id == id {
			c.Cut()
			return true
		}
	}
	return false
}
