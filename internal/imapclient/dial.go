package imapclient

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/emersion/go-sasl"

	"murder/internal/backend"
	"murder/internal/imapwire"
	"murder/internal/mbox"
)

// Why a login was refused.
var (
	// ErrCredentials means that the server rejects the identity in its settings. It wraps backend.ErrDown: the operator
	// must act, and users see only that the backend is unavailable.
	ErrCredentials = fmt.Errorf("the backend refuses our login: %w", backend.ErrDown)
	// ErrNotAuthorized means that our identity may not act as that user.
	ErrNotAuthorized = errors.New("not authorized to act as this user")
	// ErrTooManySessions means that the user or this host has reached the server's connection limit.
	ErrTooManySessions = errors.New("too many sessions")
	// ErrRejected means that the user name or password given to ConnectAs is wrong.
	ErrRejected = errors.New("wrong user name or password")
)

// DialError means that no connection was opened.
type DialError struct {
	Server mbox.Server
	Err    error
}

func (e *DialError) Error() string { return fmt.Sprintf("connecting to %s: %v", e.Server, e.Err) }

func (e *DialError) Unwrap() error { return e.Err }

// slowGreeting is how soon a server with spare capacity greets. Cyrus: at maxchild it accepts a connection and lets it wait.
const slowGreeting = time.Second

// Backends opens connections and knows our identity on each server. *backend.Set satisfies it.
type Backends interface {
	Dial(ctx context.Context, server mbox.Server, svc backend.Service) (*backend.Conn, error)
	SASL(server mbox.Server, offered []string, authz string, secured bool) (string, sasl.Client, error)
}

// Dialer opens authenticated connections. Only Backends is required.
type Dialer struct {
	Backends Backends
	Cache    *Cache
	Timeout  time.Duration     // from connecting to the end of the login; 0 means 10 s
	OnSlow   func(mbox.Server) // called when a server has not greeted within a second
}

// Connect authenticates with the identity in the server's settings and acts as the user authz, or as itself if that is
// empty. hello is an ID command to send ahead of the login, or "". The connection has no deadline and outlives ctx.
func (d Dialer) Connect(ctx context.Context, server mbox.Server, authz, hello string) (*Conn, error) {
	return d.connect(ctx, server, hello, proxyLogin{d.Backends, authz})
}

// Password is a user's own login.
type Password struct {
	User, Password string
	AllowPlaintext bool // the password may cross the network unencrypted
	CheckOnly      bool // the connection will not be used, so its capabilities are not requested
}

// ConnectAs is Connect with a user's own password. It never retries a password that the server may have checked, because
// failures count towards a lockout.
func (d Dialer) ConnectAs(ctx context.Context, server mbox.Server, p Password, hello string) (*Conn, error) {
	login := &passwordLogin{Password: p}
	c, err := d.connect(ctx, server, hello, login)
	if err != nil || login.refusal == nil {
		return c, err
	}
	if d.Cache != nil {
		d.Cache.store(server, nil) // the server may have stopped offering the mechanism
	}
	c.Net.Close()
	return nil, login.refusal
}

// connect logs in on a new connection. If that fails with cached capabilities, it retries once without them.
func (d Dialer) connect(ctx context.Context, server mbox.Server, hello string, m method) (*Conn, error) {
	if d.Cache == nil {
		d.Cache = new(Cache)
	}
	cached := d.Cache.offered(server)
	c, final, err := d.attempt(ctx, server, hello, m, cached)
	timedOut := errors.Is(err, os.ErrDeadlineExceeded) || errors.Is(err, context.DeadlineExceeded)
	if err != nil && cached != nil && !final && ctx.Err() == nil && !timedOut {
		d.Cache.store(server, nil)
		c, _, err = d.attempt(ctx, server, hello, m, nil)
	}
	return c, err
}

// attempt logs in once. final means that a failure must not be retried.
func (d Dialer) attempt(ctx context.Context, server mbox.Server, hello string, m method, cached Caps) (c *Conn, final bool, err error) {
	slow := time.AfterFunc(slowGreeting, func() {
		if d.OnSlow != nil {
			d.OnSlow(server)
		}
	})
	defer slow.Stop()
	nc, err := d.Backends.Dial(ctx, server, backend.IMAP)
	if err != nil {
		return nil, true, &DialError{server, err}
	}
	ctx, cancel := context.WithTimeout(ctx, cmp.Or(d.Timeout, 10*time.Second))
	defer cancel()
	deadline, _ := ctx.Deadline()
	nc.SetDeadline(deadline)
	stop := context.AfterFunc(ctx, func() { nc.SetDeadline(time.Unix(1, 0)) })
	defer stop()
	h := &handshake{Conn: newConn(server, nc, hello), cache: d.Cache, slow: slow}
	offered, err := h.run(ctx, m, cached)
	if err != nil {
		nc.Close()
		return nil, h.final, fmt.Errorf("logging in to %s: %w", server, err)
	}
	d.Cache.store(server, offered)
	stop()
	nc.SetDeadline(time.Time{})
	return h.Conn, true, nil
}

// proxyLogin authenticates with our own identity and acts as authz.
type proxyLogin struct {
	backends Backends
	authz    string
}

func (l proxyLogin) once() bool { return false }

func (l proxyLogin) begin(h *handshake) (*exchange, error) {
	var offered []string
	for name := range h.Caps {
		if mech, ok := strings.CutPrefix(name, "AUTH="); ok {
			offered = append(offered, mech)
		}
	}
	mech, client, err := l.backends.SASL(h.Server, offered, l.authz, h.Net.Secured())
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrCredentials, err)
	}
	return h.beginSASL(mech, client)
}

func (l proxyLogin) end(h *handshake, st imapwire.Status, code, text string) error {
	switch {
	case st == imapwire.OK:
		return h.readCaps(code)
	case imapwire.CodeName(code) == "UNAVAILABLE":
		return fmt.Errorf("%w: %s", backend.ErrDown, text)
	case imapwire.CodeName(code) == "AUTHORIZATIONFAILED", strings.Contains(strings.ToLower(text), "authoriz"):
		// Cyrus: "authorization failure" without a code is about the user, not about us.
		return ErrNotAuthorized
	case l.authz != "" && strings.Contains(text, "account disabled"):
		// Cyrus after 3.12: global.c, mysasl_proxy_policy, returns SASL_DISABLED for a user on the deny list.
		return ErrNotAuthorized
	case tooManySessions(text):
		return fmt.Errorf("%w: %.400s", ErrTooManySessions, text)
	}
	return fmt.Errorf("%w: %.200s", ErrCredentials, text)
}

// passwordLogin authenticates as a user. A refusal is a result and not a failure of the handshake.
type passwordLogin struct {
	Password
	refusal error
}

func (l *passwordLogin) once() bool { return true }

func (l *passwordLogin) begin(h *handshake) (*exchange, error) {
	if !h.Net.Secured() && !l.AllowPlaintext {
		return nil, errors.New("the password would be sent unencrypted; set tls or allow_plaintext for this backend")
	}
	if h.Caps.Has("AUTH=PLAIN") {
		return h.beginSASL("PLAIN", sasl.NewPlainClient("", l.User, l.Password.Password))
	}
	cmd := append(imapwire.AppendString([]byte("LOGIN "), l.User), ' ')
	tag, err := h.sendLogin(string(imapwire.AppendString(cmd, l.Password.Password)))
	return &exchange{tag: tag}, err
}

func (l *passwordLogin) end(h *handshake, st imapwire.Status, code, text string) error {
	switch {
	case st == imapwire.OK && l.CheckOnly:
	case st == imapwire.OK:
		return h.readCaps(code)
	case imapwire.CodeName(code) == "UNAVAILABLE", st == imapwire.Bad, tooManySessions(text), checkerFailed(text):
		l.refusal = fmt.Errorf("refused: %.200s", text)
	default:
		l.refusal = ErrRejected
	}
	return nil
}

// tooManySessions recognizes a refusal because of a connection limit. Cyrus: imapd.c, checklimits, sends no response code.
func tooManySessions(text string) bool {
	return imapwire.HasPrefixFold([]byte(text), "Too many open connections")
}

// checkerFailed recognizes a refusal that says nothing about the password, because the server could not check it.
//
// Cyrus: imapd.c, cmd_authenticate and cmd_login, send libsasl's text (sasl_errstring) and no response code.
func checkerFailed(text string) bool {
	text = strings.ToLower(text)
	return slices.ContainsFunc([]string{"generic failure", "authentication server unavailable", "transient failure"}, func(fault string) bool {
		return strings.Contains(text, fault)
	})
}
