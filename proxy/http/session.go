package http

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"murder/internal/auth"
	"murder/internal/listen"
	"murder/internal/mbox"
	"murder/proxy/login"
)

// session is a client's connection. Its requests run one at a time, and may be those of different users.
type session struct {
	net.Conn          // what net/http reads and writes
	sock     net.Conn // below TLS
	slot     *listen.Slot
	id       string
	client   auth.Conn
	secure   bool
	since    time.Time
	stall    time.Duration
	log      *slog.Logger
	srv      *Server
	hasRead  bool // net/http reads from one goroutine at a time

	ctx       context.Context // parent of the requests' contexts
	cancel    context.CancelFunc
	busy      atomic.Bool               // a request is running
	request   atomic.Pointer[forwarded] // nil unless one is at a backend
	closeOnce sync.Once
	closed    chan struct{} // net/http is done with the connection

	verified credentials // only the running request uses it

	mu         sync.Mutex
	user       string
	by         string // who logged in, if they act for user
	admin      bool
	credential auth.Credential
	backend    mbox.Server
	active     time.Time
}

type sessionKey struct{}

func (s *Server) newSession(sock net.Conn, peer, local netip.AddrPort, implicit *tls.Config) *session {
	c := &session{srv: s, Conn: sock, sock: sock, id: rand.Text()[:12], since: time.Now(), stall: s.cfg.Limits.Idle, closed: make(chan struct{})}
	if implicit != nil {
		c.Conn, c.secure = tls.Server(sock, implicit), true
	}
	c.active = c.since
	c.client = auth.Conn{Protocol: "http", Peer: peer, Local: local, SessionID: c.id}
	c.log = s.cfg.Logger.With("conn", c.id, "peer", peer.String())

	// Without this key, ReverseProxy ends a response that has failed midway as if it were complete.
	ctx := context.WithValue(context.Background(), http.ServerContextKey, s.http)
	c.ctx, c.cancel = context.WithCancel(context.WithValue(ctx, sessionKey{}, c))
	return c
}

// handshake completes TLS, if the connection has it.
func (c *session) handshake() error {
	conn, ok := c.Conn.(*tls.Conn)
	if !ok {
		return nil
	}
	ctx, cancel := context.WithTimeout(c.ctx, 30*time.Second)
	defer cancel()
	if err := listen.Handshake(ctx, conn); err != nil {
		return err
	}
	state := conn.ConnectionState()
	c.client.TLS = &state
	return nil
}

func (c *session) tlsFailed(err error) {
	c.srv.metrics.tlsFailed.Inc()
	c.srv.tlsLog.Log(c.log, c.client.Peer.Addr(), c.srv.cfg.Proxies, err)
}

// Read reports a TLS handshake on a plaintext port, which net/http refuses silently.
func (c *session) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if !c.hasRead && listen.StartsTLS(p[:n]) {
		c.tlsFailed(listen.ErrPlaintextPort)
	}
	c.hasRead = true
	return n, err
}

// Write fails if the client stops reading. http.Server.WriteTimeout would limit the whole response instead.
func (c *session) Write(p []byte) (int, error) {
	if err := c.sock.SetWriteDeadline(time.Now().Add(c.stall)); err != nil {
		return 0, err
	}
	return c.Conn.Write(p)
}

// CloseWrite lets net/http deliver a refusal to a client that is still sending.
func (c *session) CloseWrite() error {
	if half, ok := c.Conn.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return nil
}

// Close implements net.Conn.
func (c *session) Close() error {
	defer c.closeOnce.Do(func() { close(c.closed) })
	return c.Conn.Close()
}

// Drain closes the connection unless a request is running. It implements listen.Session.
func (c *session) Drain() {
	if !c.busy.Load() {
		c.Cut()
	}
}

// Cut closes the connection and cancels its request. It implements listen.Session.
func (c *session) Cut() {
	c.sock.Close()
	c.cancel()
}

// record notes the latest request for Sessions.
func (c *session) record(user string, backend mbox.Server) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.user, c.by, c.admin, c.credential, c.backend, c.active = user, c.verified.by, c.verified.admin, c.verified.basis, backend, time.Now()
}

func (c *session) info() login.Info {
	c.mu.Lock()
	defer c.mu.Unlock()
	return login.Info{ID: c.id, User: c.user, By: c.by, Admin: c.admin, Peer: c.client.Peer.String(), TLS: c.secure, Since: c.since, Active: c.active, Backend: string(c.backend),
		Credential: c.credential}
}

// expectBody gives the client the stall timeout for the next bytes of a request body.
func (c *session) expectBody() {
	_ = c.sock.SetReadDeadline(time.Now().Add(c.stall)) // on a closed connection the read fails too
}

// upload is a request body that fails if the client stalls.
type upload struct {
	io.ReadCloser
	from   *session
	done   bool
	failed atomic.Bool // the client, not the backend, broke the request
}

func (u *upload) Read(p []byte) (int, error) {
	// The transport reads once more after the end. By then net/http may have closed the body, and it watches the
	// connection with a read that must have no deadline.
	if u.done {
		return 0, io.EOF
	}
	u.from.expectBody()
	n, err := u.ReadCloser.Read(p)
	if u.done = err == io.EOF; err != nil && !u.done {
		u.failed.Store(true)
	}
	return n, err
}
