package imap

import (
	"context"
	"crypto/tls"
	"encoding/base64"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync/atomic"
	"time"

	"murder/internal/auth"
	"murder/internal/imapwire"
	"murder/internal/listen"
	"murder/internal/mbox"
)

var (
	errLogout        = errors.New("logout")
	errRefused       = no("AUTHENTICATIONFAILED", "Authentication failed.")
	errExpired       = no("EXPIRED", "The password has expired")
	errAuthDown      = no("UNAVAILABLE", "Authentication is temporarily unavailable, try again later")
	errNotAuthorized = no("AUTHORIZATIONFAILED", "Not authorized to act as that user")
	errPrivacy       = no("PRIVACYREQUIRED", "Use STARTTLS first")
)

func (s *session) greet() {
	s.say("* OK [CAPABILITY " + s.capabilities() + "] " + s.cfg.Hostname + " IMAP server ready\r\n")
}

// login executes LOGIN (RFC 9051 section 6.2.3).
func (s *session) login(c *command) error {
	if !s.cfg.Auth.PlaintextAllowed(s.authConn()) {
		return errPrivacy // before a literal with the password is asked for
	}
	if err := s.readWhole(c); err != nil {
		return err
	}
	user, err := c.Credential()
	if err != nil {
		return err
	}
	password, err := c.Credential()
	if err != nil {
		return err
	}
	if err := c.Finish(); err != nil {
		return err
	}
	ctx, kept := s.verifying()
	defer kept.drop()
	account, err := s.cfg.Auth.Password(ctx, user, password, s.authConn())
	if err != nil {
		return s.loginFailed(c, err)
	}
	return s.loggedIn(c, account, kept)
}

// authenticate executes AUTHENTICATE (RFC 9051 section 6.2.2, with an initial response).
func (s *session) authenticate(c *command) error {
	if c.open {
		return bad("Literals are not allowed here")
	}
	if err := s.readWhole(c); err != nil {
		return err
	}
	mech, err := c.Arg()
	if err != nil {
		return err
	}
	var response []byte
	if c.Accept(' ') {
		if response, err = decodeSASL(string(c.Rest())); err != nil {
			return err
		}
	}
	ctx, kept := s.verifying()
	defer kept.drop()
	x, err := s.cfg.Auth.Start(ctx, mech, s.authConn())
	if err != nil {
		return s.loginFailed(c, err)
	}
	for {
		challenge, done, err := x.Next(response)
		if err != nil {
			return s.loginFailed(c, err)
		}
		if done {
			return s.loggedIn(c, x.Result().Account, kept)
		}
		if err := s.say("+ " + base64.StdEncoding.EncodeToString(challenge) + "\r\n"); err != nil {
			return err
		}
		line, err := s.in.AppendLine(nil, auth.MaxEncoded)
		if err != nil {
			_ = x.Stop() // nobody hears the refusal
			return fmt.Errorf("%w: %w", errClient, err)
		}
		if response, err = decodeSASL(string(line)); err != nil {
			if refused := x.Stop(); refused != nil {
				return s.loginFailed(c, refused)
			}
			if string(line) == "*" {
				return bad("Authentication cancelled")
			}
			return err
		}
	}
}

// decodeSASL reads one response; "=" is an empty initial response (RFC 4959).
func decodeSASL(text string) ([]byte, error) {
	if text == "=" {
		return []byte{}, nil
	}
	response, err := base64.StdEncoding.DecodeString(text)
	if err != nil || len(response) > auth.MaxResponse {
		return nil, fmt.Errorf("%w: base64 expected", imapwire.ErrSyntax)
	}
	if response == nil {
		response = []byte{}
	}
	return response, nil
}

func (s *session) loginFailed(c *command, err error) error {
	outcome, r := "refused", error(errRefused)
	switch {
	case errors.Is(err, auth.ErrTooManyFailures), errors.Is(err, auth.ErrNeedsTLS):
		s.log().Info("login not tried", "err", err)
	default: // package auth has told who it was and why
		s.log().Debug("login failed", "cmd", c.name, "err", err)
	}
	switch {
	case errors.Is(err, auth.ErrUnavailable), errors.Is(err, context.DeadlineExceeded):
		outcome, r = "unavailable", errAuthDown
	case errors.Is(err, context.Canceled):
		r = fmt.Errorf("%w: %w", errClient, err)
	case errors.Is(err, auth.ErrNeedsTLS):
		r = errPrivacy
	case errors.Is(err, auth.ErrNotAuthorized):
		r = errNotAuthorized
	case errors.Is(err, auth.ErrExpired):
		r = errExpired // RFC 5530
	case errors.Is(err, auth.ErrUnknownMechanism):
		r = no("CANNOT", "No such mechanism")
	case errors.Is(err, auth.ErrMalformed):
		r = fmt.Errorf("%w: malformed response", imapwire.ErrSyntax)
	}
	s.srv.metrics.logins.WithLabelValues(outcome).Inc()
	return r
}

// loggedIn makes the session that of account.
func (s *session) loggedIn(c *command, account auth.Account, kept *keeper) error {
	if err := s.slot.Protect(); err != nil {
		return fmt.Errorf("%w: %w", errClient, err)
	}
	if err := s.srv.acquaint(s.ctx, mbox.UserID(account.Name)); err != nil {
		s.slot.Reset()
		s.log().Warn("login refused", "user", account.Name, "err", err)
		s.cfg.Auth.SessionRefused(s.authConn(), "backend unavailable")
		return err
	}
	if !account.Admin && !s.srv.users.Acquire(account.Name) {
		s.slot.Reset()
		s.srv.metrics.logins.WithLabelValues("limit").Inc()
		s.log().Info("login refused", "user", account.Name, "err", errTooMany)
		s.cfg.Auth.SessionRefused(s.authConn(), "user has too many connections")
		return errTooMany
	}
	s.setUser(account)
	s.byAdmin = account.ByAdmin
	s.groups, s.groupsAt = account.Groups, time.Now()
	s.known, s.member = account.Source != "" && !account.Unlisted, nil
	s.token, s.tokenGroups = account.Unlisted, account.Shown
	s.view = s.cfg.Namespace.View(s.user, s.admin, false)
	s.phase = authed
	s.adopt(kept)
	s.promised = s.promise()
	if !account.ByAdmin || account.Source != "" { // else it may be a typing error
		s.autocreate(account)
	}
	s.reply(c, okCode("CAPABILITY "+s.capabilities(), "Logged in"))
	s.loginEarly()
	s.srv.metrics.logins.WithLabelValues("ok").Inc()
	s.record("login", append([]any{"tls", s.secure(), "admin", s.admin}, account.Facts()...)...) // which the client does not wait for
	return nil
}

// leave ends the time of a user, if one is logged in: the log says so, and there is room for another.
func (s *session) leave() {
	if s.user == "" {
		return
	}
	s.dropEarly()
	s.record("logout", "dur", (time.Since(s.since) - s.before).Round(time.Millisecond), "in", s.in.Total-s.inAt, "out", s.out.total.Load()-s.outAt)
	if !s.admin {
		s.srv.users.Release(string(s.user))
	}
	s.setUser(auth.Account{})
	s.token = false
}

func (s *session) setUser(a auth.Account) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.user, s.by, s.admin, s.credential = mbox.UserID(a.Name), a.By, a.Admin, a.Credential
}

// starttls executes STARTTLS. What the client has sent behind it in clear is dropped, never
// executed (RFC 9051 section 6.2.1).
func (s *session) starttls(c *command) error {
	if s.cfg.TLS == nil || s.secure() {
		return bad("STARTTLS is not available")
	}
	if err := s.say(c.tag + " OK Begin TLS negotiation\r\n"); err != nil {
		return err
	}
	s.in.Release()
	if err := s.startTLS(s.cfg.TLS); err != nil {
		return errLogout // nothing can be said any more
	}
	return nil
}

func (s *session) startTLS(cfg *tls.Config) error {
	conn := tls.Server(&belowTLS{Conn: s.sock, stall: s.cfg.Limits.Write}, cfg)
	ctx, cancel := context.WithTimeout(s.ctx, 30*time.Second)
	defer cancel()
	if err := listen.Handshake(ctx, conn); err != nil {
		s.tlsFailed(err)
		return err
	}
	total := s.in.Total
	s.in = s.newReader(conn)
	s.in.Total = total
	s.out.Lock()
	s.out.dst, s.out.conn = conn, conn
	s.out.Unlock()
	s.mu.Lock()
	s.conn = conn
	s.mu.Unlock()
	return nil
}

func (s *session) tlsFailed(err error) {
	s.srv.metrics.tlsFailed.Inc()
	s.srv.tlsLog.Log(s.log().With("protocol", "imap"), s.peer.Addr(), s.cfg.Proxies, err)
}

// belowTLS is a client's socket to TLS, which also writes of its own accord: to answer a KeyUpdate (RFC 8446
// section 4.6.3), or to say what is wrong. That may be long after the session's last words, whose deadline
// must not count then.
type belowTLS struct {
	net.Conn
	stall    time.Duration
	deadline atomic.Int64 // for writing, in ns since 1970
}

func (c *belowTLS) SetWriteDeadline(t time.Time) error {
	c.deadline.Store(t.UnixNano())
	return c.Conn.SetWriteDeadline(t)
}

func (c *belowTLS) Write(p []byte) (int, error) {
	if now := time.Now(); now.UnixNano() > c.deadline.Load() {
		if err := c.SetWriteDeadline(now.Add(c.stall)); err != nil {
			return 0, err
		}
	}
	return c.Conn.Write(p)
}

func (s *session) logout(c *command) error {
	if s.bequeath(); s.heir != nil {
		s.hurry(tidyWithin) // his next session may wait for the connection
	}
	s.say("* BYE Logging out\r\n" + c.tag + " OK Completed\r\n")
	s.srv.metrics.command(c, "OK", "")
	return errLogout
}

// unauthenticate goes back to the state before login (RFC 8437).
func (s *session) unauthenticate(c *command) error {
	if s.deflated {
		// The compression layer would have to end here, which needs the client's agreement on where.
		return no("CANNOT", "Not available while compression is active")
	}
	s.leaveMailbox()
	for _, b := range s.conns {
		b.close()
		s.gone(b)
	}
	s.leave()
	s.before, s.inAt, s.outAt = time.Since(s.since), s.in.Total, s.out.total.Load()
	s.groups, s.view, s.promised = nil, mbox.Viewer{}, offer{}
	s.enabled, s.special, s.unsynced, s.refer.wanted = 0, specialUse{}, false, false
	s.phase, s.plus, s.reachedHome = fresh, magicPlus{}, false
	s.reported.Store(nil)
	s.slot.Reset()
	s.allow(s.cfg.Limits.PreAuth)
	return okCode("CAPABILITY "+s.capabilities(), "Unauthenticated")
}

// briefly is what the log takes of an identification, which may be 30 kB long: the first fields, as far as names and
// versions go.
func briefly(params [][2]string) (brief [][2]string) {
	for _, p := range params[:min(len(params), 10)] {
		brief = append(brief, [2]string{p[0], p[1][:min(len(p[1]), 80)]})
	}
	return brief
}

// ident executes ID (RFC 2971): we answer for ourselves, and keep the client's words for the backends.
func (s *session) ident(c *command) error {
	if !c.Accept(' ') {
		return fmt.Errorf("%w: parameters or NIL expected", imapwire.ErrSyntax)
	}
	var pairs []string
	if strings.EqualFold(string(c.Rest()), "NIL") {
		c.Pos = len(c.Data)
	} else {
		var err error
		if pairs, err = c.List(); err != nil {
			return err
		}
	}
	if err := c.Finish(); err != nil {
		return err
	}
	// RFC 2971 section 3.3.
	if len(pairs) > 60 || len(pairs)%2 != 0 {
		return bad("Bad number of ID parameters")
	}
	var params [][2]string
	for i := 0; i < len(pairs); i += 2 {
		if len(pairs[i]) > 30 || len(pairs[i+1]) > 1024 {
			return bad("ID parameter too long")
		}
		params = append(params, [2]string{pairs[i], pairs[i+1]})
	}
	s.id0 = params
	if len(params) > 0 {
		s.log().Info("client identification", "id", briefly(params))
		s.learnOrigin(params)
		s.introduceAgain()
	}
	id := `* ID ("name" "murder"`
	if s.cfg.Version != "" && s.phase != fresh {
		id += ` "version" ` + imapwire.Quote(s.cfg.Version)
	}
	if err := s.say(id + ")\r\n"); err != nil {
		return err
	}
	return ok("Completed")
}
