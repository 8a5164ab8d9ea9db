package imap

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"murder/internal/backend"
	"murder/internal/imapclient"
	"murder/internal/imapwire"
	"murder/internal/locate"
	"murder/internal/mbox"
)

// proxyTTL is through how many proxies a session may go; "x-proxy-ttl" in ID counts them down.
const proxyTTL = 5

var (
	errLoop   = no("CANNOT", "Too many proxy hops")
	errAuthz  = no("AUTHORIZATIONFAILED", "The server of this mailbox denied access")
	errMany   = no("LIMIT", "Too many sessions on the server of this mailbox")
	errEnable = no("CANNOT", "The server of this mailbox lacks an extension that you have enabled")
)

// signOnPause is how long a backend that has refused our own identity is left alone, so that a wrong
// password does not become a storm of attempts.
const signOnPause = 5 * time.Second

// signOnPauses remembers refusals of our own identity.
type signOnPauses struct {
	mu    sync.Mutex
	until map[mbox.Server]time.Time
}

func (p *signOnPauses) active(server mbox.Server) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return time.Now().Before(p.until[server])
}

func (p *signOnPauses) begin(server mbox.Server) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.until == nil {
		p.until = make(map[mbox.Server]time.Time)
	}
	p.until[server] = time.Now().Add(signOnPause)
}

// errSwitching means that a switchover has overtaken the lookup. Nothing has been sent, so the command may start again.
var errSwitching = fmt.Errorf("%w", errMoving)

// connect opens and authenticates a connection as authz; "" stands for our own identity. The server is told hello.
func (srv *Server) connect(ctx context.Context, server mbox.Server, authz, hello string) (*backendConn, error) {
	if srv.pause.active(server) {
		return nil, imapclient.ErrCredentials
	}
	dialer := imapclient.Dialer{Backends: srv.cfg.Backends, Cache: &srv.caps.cache, Timeout: srv.cfg.Limits.BackendLogin, OnSlow: srv.warm.shed}
	c, err := dialer.Connect(ctx, server, authz, hello)
	if authz != "" && locate.OffLimits(srv.cfg.Directory.View(), server) {
		if err == nil {
			c.Logout()
		}
		return nil, errSwitching
	}
	outcome := "failed"
	var unreachable *imapclient.DialError
	switch {
	case err == nil:
		outcome = "ok"
		srv.cfg.Backends.LoginEnded(server, backend.IMAP, nil)
	case errors.As(err, &unreachable):
		outcome = "unreachable"
	case errors.Is(err, imapclient.ErrCredentials):
		outcome = "credentials"
		srv.pause.begin(server)
		srv.cfg.Backends.LoginFailed(server, backend.IMAP, err)
	case errors.Is(err, imapclient.ErrNotAuthorized):
		srv.cfg.Backends.Suspect(server, backend.IMAP)
		err = fmt.Errorf("logging in to %s: %w", server, errAuthz)
	case errors.Is(err, imapclient.ErrTooManySessions):
		srv.cfg.Backends.SessionRefused(server, err)
		err = fmt.Errorf("logging in to %s: %w", server, errMany)
	case errors.Is(err, backend.ErrLeftOpen): // the backend still serves its own users
		srv.cfg.Backends.SessionRefused(server, err)
	case !errors.Is(ctx.Err(), context.Canceled):
		srv.cfg.Backends.LoginEnded(server, backend.IMAP, err)
	}
	srv.metrics.backends.WithLabelValues(string(server), outcome).Inc()
	if err != nil {
		return nil, err
	}
	return &backendConn{Conn: c}, nil
}

// backendConn is an authenticated connection that no session relays on.
type backendConn struct {
	*imapclient.Conn
	groups string      // of the user, as the frontend knew them at login (see groupList)
	byUser bool        // authenticated with the user's own password
	unhook func() bool // of a connection opened by aside

	enabled, shows extensions // as in conn
}

// enable turns on the extensions that the client has enabled. It fails if the server lacks one.
func (so *backendConn) enable(set extensions) error {
	if set == 0 {
		return nil
	}
	so.enabled, so.shows = set, set
	names := set.names()
	untagged, err := so.Run("ENABLE " + strings.Join(names, " "))
	if err != nil {
		return err
	}
	got := make(imapclient.Caps)
	for _, line := range untagged {
		if rest, ok := strings.CutPrefix(strings.ToUpper(line), "* ENABLED"); ok {
			got = imapclient.ParseCaps(rest)
		}
	}
	return enabledAll(names, got)
}

func enabledAll(names []string, got imapclient.Caps) error {
	for _, name := range names {
		// Many commands turn CONDSTORE on by themselves, and then a server need not report it.
		if !got.Has(name) && name != "CONDSTORE" {
			return errEnable
		}
	}
	return nil
}

// open gives the session a connection to server: signed on as the user, with everything enabled
// there that the user has enabled, and with the user's origin in the server's log.
func (s *session) open(server mbox.Server) (*conn, error) {
	so, err := s.signOn(server, s.early)
	if err != nil {
		return nil, err
	}
	return s.take(so)
}

// signOn opens a connection to server as the user, and says there who the client is. It uses the early login, if it is given one.
func (s *session) signOn(server mbox.Server, early *earlyLogin) (*backendConn, error) {
	// Cyrus: with autocreate_quota, a login creates the inbox if there is none (imapd.c, authentication_success). That would
	// clear the mark, and new mail would be stored on what may be the wrong disk.
	if inbox := locate.In(s.cfg.Directory.View(), s.view.Inbox()); inbox.Status == locate.Missing && inbox.Server() == server {
		return nil, s.markHomeLost(server, inbox.Err)
	}
	hello, err := s.introduction()
	if err != nil {
		return nil, err
	}
	if s.waitsFor(server) {
		return s.awaitHome(server, hello)
	}
	if early.at(server) {
		if so, err := s.claimEarly(hello); so != nil || err != nil {
			return so, err
		}
	}
	return s.connectWatched(server, hello)
}

// take makes a connection that is signed on as the user one of the session's.
func (s *session) take(so *backendConn) (*conn, error) {
	s.srv.caps.learn(so.Server, so.Caps)
	s.srv.refresh.Learned(so.Server)
	so.Net.SetDeadline(time.Now().Add(s.cfg.Limits.BackendLogin))
	err := so.enable(s.enabled)
	if err == nil {
		err = s.checkNamespace(so)
	}
	if err != nil {
		s.cfg.Backends.SessionRefused(so.Server, err)
		s.cfg.Backends.Suspect(so.Server, backend.IMAP)
		so.Net.Close()
		return nil, s.markHomeLost(so.Server, err)
	}
	so.Net.SetDeadline(time.Time{})
	so.groups = groupList(s.groups)
	c := s.newConn(so)
	s.reachedHome = s.reachedHome || c.home
	if so.Caps.Has("ID") { // which a server may offer after the login only
		c.hello = so.Hello
	}
	return c, nil
}

// introduction is the command that tells a backend where the client comes from, "" for none.
func (s *session) introduction() (string, error) {
	if s.cfg.HideOrigin {
		return "", nil
	}
	ttl := proxyTTL
	pairs := [][2]string{
		{"x-originating-ip", s.client().Addr().String()},
		{"x-originating-port", strconv.Itoa(int(s.client().Port()))},
		{"x-session-id", s.id},
	}
	for _, p := range s.id0 {
		switch name := strings.ToLower(p[0]); {
		case name == "x-proxy-ttl":
			ttl, _ = strconv.Atoi(p[1])
		case name == "x-session-id", strings.HasPrefix(name, "x-originating-"): // ours to say
		default:
			pairs = append(pairs, p)
		}
	}
	if ttl <= 1 {
		return "", errLoop
	}
	pairs = slices.Insert(pairs, 3, [2]string{"x-proxy-ttl", strconv.Itoa(ttl - 1)})
	var list []string
	for _, p := range pairs[:min(len(pairs), 30)] { // RFC 2971 section 3.3
		if imapwire.Quotable(p[0]) && imapwire.Quotable(p[1]) {
			list = append(list, imapwire.Quote(p[0])+" "+imapwire.Quote(p[1]))
		}
	}
	return "ID (" + strings.Join(list, " ") + ")", nil
}

// introduceAgain has the servers at which the user is logged in already told what the client now says of itself: others
// ahead of their next command, that of the selected mailbox at once. It may take the occasion to tell which messages are
// gone (RFC 9051 section 7.5.1), which must not happen when the client has given a command that names messages by their
// numbers. Cyrus 3.6 tells of new flags only.
func (s *session) introduceAgain() {
	hello, err := s.introduction()
	if err != nil {
		return // it gets no more connections, and keeps those it has
	}
	for _, c := range s.conns {
		switch {
		case hello == "" || !c.caps.Has("ID"):
		case c == s.sel.at:
			c.do(&exchange{all: true, stall: s.cfg.Limits.BackendReply}, func(tag string) []byte { return []byte(tag + " " + hello + "\r\n") })
		default:
			c.hello = hello
		}
	}
}
