package http

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"strconv"
	"strings"
	"sync"
	"time"

	"murder/internal/auth"
	"murder/internal/backend"
	"murder/internal/locate"
)

// All users share the connections to a backend. Each is a process there, so few are kept, and briefly.
const (
	maxIdle     = 16
	idleTimeout = 20 * time.Second
)

var (
	errMoving   = errors.New("the user's INBOX is being moved or created")
	errIdentity = errors.New("httpd responds 401: check the proxy password and proxyservers, and whether the user is denied there")
	errWantsTLS = errors.New("httpd requires TLS: run httpd -s and set tls for this backend, or set allowplaintext there")
)

func (s *Server) newTransport() *http.Transport {
	return &http.Transport{DialContext: s.dial, DisableCompression: true, MaxIdleConnsPerHost: maxIdle, IdleConnTimeout: idleTimeout}
}

// watchedTransport refuses requests for a hung backend, which an idle connection would otherwise accept. It interrupts
// none that has been sent, because the backend may still execute it.
type watchedTransport struct{ *Server }

func (t watchedTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	ctx, done := t.cfg.Backends.Watch(r.Context(), routeOf(r.Context()).server, backend.HTTP)
	defer done()
	if err := context.Cause(ctx); err != nil {
		return nil, err
	}
	if routeOf(r.Context()).anonymous {
		return t.anonymousTransport.RoundTrip(r)
	}
	return roundTripLoggedIn(t.transport, r)
}

// dial connects to the backend of a request. Package backend has already added TLS, so the transport sees plain HTTP/1.1.
func (s *Server) dial(ctx context.Context, _, _ string) (net.Conn, error) {
	server := routeOf(ctx).server
	conn, err := s.cfg.Backends.Dial(ctx, server, backend.HTTP)
	if err != nil {
		return nil, err
	}
	// A switchover that began during the dial has not drained this connection.
	if locate.OffLimits(s.cfg.Directory.View(), server) {
		conn.Close()
		return nil, errMoving
	}
	// Basic reveals the password as PLAIN does, so the same settings decide.
	if _, _, err := s.cfg.Backends.SASL(server, []string{auth.Plain}, "", conn.Secured()); err != nil {
		conn.Close()
		err = fmt.Errorf("HTTP needs a proxy password, PLAIN in mechs, and TLS or allow_plaintext: %w", err)
		s.cfg.Backends.LoginFailed(server, backend.HTTP, err)
		return nil, err
	}
	return &backendConn{Conn: conn, stall: s.cfg.Limits.Idle}, nil
}

// backendConn fails when nothing has moved in either direction for too long. Cyrus sends 102 Processing during long
// requests (httpkeepalive).
type backendConn struct {
	*backend.Conn
	stall     time.Duration
	login     backendLogin
	postponed backend.Postponements // the next request can begin while one waits for the replica
}

// postponeDrain makes a switchover wait until done is called.
func (c *backendConn) postponeDrain() (done func()) {
	c.postponed.Add(c.Conn)
	return c.postponed.Done
}

func (c *backendConn) Read(p []byte) (int, error) {
	if err := c.SetDeadline(time.Now().Add(c.stall)); err != nil {
		return 0, err
	}
	c.Acknowledge() // httpd writes a response in several parts
	return c.Conn.Read(p)
}

func (c *backendConn) Write(p []byte) (int, error) {
	if err := c.SetDeadline(time.Now().Add(c.stall)); err != nil {
		return 0, err
	}
	return c.Conn.Write(p)
}

// poolKey is the host under which the transport pools connections. It changes with the backend's address.
func (to *route) poolKey() string {
	set := &to.settings
	return hex.EncodeToString(fmt.Appendf(nil, "%s %s %d %d", to.server, set.Host, set.Ports[backend.HTTP], set.TLS))
}

// rewrite makes the request for the backend. As ReverseProxy.Rewrite it runs after the headers that the client names in
// Connection have been removed, so the client cannot remove ours.
func rewrite(r *httputil.ProxyRequest) {
	to, out := routeOf(r.In.Context()), r.Out
	client := to.session.client

	out.URL = &url.URL{Scheme: "http", Host: to.poolKey(), Opaque: rawPath(r.In), Path: r.In.URL.Path, RawQuery: r.In.URL.RawQuery}
	if out.Host == "" { // HTTP/1.0
		out.Host = client.Local.String()
	}

	// Cyrus (auth_check_hdrs in imap/httpd.c): without Authorize-As a request runs as the proxy identity or as the
	// connection's previous user. Of several such headers the first counts.
	if to.anonymous {
		out.Header.Del("Authorization")
		out.Header.Del("Authorize-As")
	} else {
		out.SetBasicAuth(to.settings.Authname, to.settings.Password)
		out.Header.Set("Authorize-As", to.user)
	}

	// Cyrus stores URLs made from this in events, and would keep the quotes of RFC 7239 (http_proto_host in imap/http_proxy.c).
	proto := "http"
	if to.session.secure {
		proto = "https"
	}
	out.Header.Set("Forwarded", "proto="+proto+";host="+out.Host+";for="+client.Peer.Addr().String())
	out.Trailer = nil // Cyrus adds trailers to the headers

	// Any other upgrade, such as h2c, would break the connection for the next request.
	if !below(r.In.URL.Path, "/jmap") || !strings.EqualFold(out.Header.Get("Upgrade"), "websocket") {
		out.Header.Del("Upgrade")
		out.Header.Del("Connection")
	}
	out.Header.Del("Http2-Settings")
	out.Header.Del("Expect") // net/http sends 100 Continue when the body is first read
	// With these the transport would repeat a write after a connection failure.
	out.Header.Del("Idempotency-Key")
	out.Header.Del("X-Idempotency-Key")
}

// checkResponse returns an error for a response that is about us or about a move, and not about the client's request.
func (s *Server) checkResponse(res *http.Response) error {
	ctx := res.Request.Context()
	to := routeOf(ctx)
	var refused error
	switch {
	case to.anonymous && res.StatusCode/100 == 4:
		return errNotPublished
	case res.StatusCode == http.StatusUnauthorized:
		refused = errIdentity
	case wantsTLS(res):
		refused = errWantsTLS
	case res.StatusCode == http.StatusInternalServerError: // what a backend responds for a user who is no longer there
		if now := s.locator.Confirm(ctx, to.inbox); now.Err != nil {
			return fmt.Errorf("httpd responds 500, and the map cannot be confirmed: %w", now.Err)
		} else if to.outdated(now) {
			return errMoving
		}
	case res.StatusCode >= 400: // a move can remove the calendar during the request; 404 is too common for a barrier
		if to.outdated(locate.In(s.cfg.Directory.View(), to.inbox)) {
			return errMoving
		}
	}
	if refused != nil {
		s.cfg.Backends.LoginFailed(to.server, backend.HTTP, refused)
		return refused
	}
	if !to.anonymous && res.StatusCode/100 == 2 {
		s.cfg.Backends.LoginEnded(to.server, backend.HTTP, nil)
		s.auditAccess(res.Request, to)
	}
	if err := s.awaitReplica(res, to); err != nil {
		return err
	}
	if res.StatusCode == http.StatusServiceUnavailable && res.Header.Get("Retry-After") == "" { // Cyrus 3.12 in place of that 500
		res.Header.Set("Retry-After", retryAfter)
	}
	// These describe the backend's own port and realm.
	for _, name := range []string{"Alt-Svc", "Strict-Transport-Security", "Www-Authenticate"} {
		res.Header.Del(name)
	}
	s.metrics.responses.WithLabelValues("backend", strconv.Itoa(res.StatusCode)).Inc()
	return nil
}

// outdated reports whether the record of the INBOX has changed since the request was routed.
func (to *route) outdated(now locate.Result) bool {
	return now.Status != locate.Found || now.Server() != to.server || now.Entry.Index != to.entry.Index
}

// wantsTLS recognizes a plain port with allowplaintext: no. It responds 426, or redirects to the request's own URL with
// https (Cyrus: client_need_auth in imap/httpd.c).
func wantsTLS(res *http.Response) bool {
	if res.StatusCode != http.StatusMovedPermanently {
		return res.StatusCode == http.StatusUpgradeRequired
	}
	self := "https://" + res.Request.Host + res.Request.URL.Path
	if query := res.Request.URL.RawQuery; query != "" {
		self += "?" + query
	}
	return res.Header.Get("Location") == self
}

func (s *Server) proxyFailed(w http.ResponseWriter, r *http.Request, err error) {
	s.fail(w, r, routeOf(r.Context()), err)
}

const bufferSize = 32 << 10

// buffers implements httputil.BufferPool.
type buffers struct{ pool sync.Pool }

func (b *buffers) Get() []byte {
	if buf, ok := b.pool.Get().(*[bufferSize]byte); ok {
		return buf[:]
	}
	return make([]byte, bufferSize)
}

func (b *buffers) Put(buf []byte) { b.pool.Put((*[bufferSize]byte)(buf)) }
