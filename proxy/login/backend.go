package login

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"murder/internal/auth"
	"murder/internal/backend"
	"murder/internal/imapwire"
	"murder/internal/locate"
	"murder/internal/mbox"
)

// Why a user's mailbox cannot be reached, beside mbox.ErrUnavailable and backend.ErrDown.
var (
	ErrNoMailbox = errors.New("no such mailbox")
	ErrMoving    = errors.New("mailbox is being created or moved")
	ErrTooMany   = errors.New("user has too many connections")
	// ErrOurIdentity means that a backend does not accept us; it wraps backend.ErrDown.
	ErrOurIdentity = fmt.Errorf("backend refuses the frontend's login: %w", backend.ErrDown)
	// ErrProtocol means that a backend does not say what its protocol demands; it wraps backend.ErrDown.
	ErrProtocol = fmt.Errorf("backend does not speak the protocol: %w", backend.ErrDown)
)

// Refused is a backend's refusal of the user, in its own words.
type Refused struct {
	Code string // response code without brackets, "" for none
	Text string
}

func (r *Refused) Error() string { return "backend refuses the user: " + r.Text }

// sessionRefusal says why a user with valid credentials got no session. It returns "" for a failure to authenticate.
func sessionRefusal(err error) string {
	for _, known := range []error{ErrNoMailbox, ErrMoving, ErrTooMany} {
		if errors.Is(err, known) {
			return known.Error()
		}
	}
	if refused, ok := errors.AsType[*Refused](err); ok {
		return fmt.Sprintf("%.200s", refused.Error())
	}

	switch {
	case errors.Is(err, auth.ErrRejected), errors.Is(err, auth.ErrNotAuthorized), errors.Is(err, auth.ErrUnavailable),
		errors.Is(err, auth.ErrTooManyFailures), errors.Is(err, auth.ErrNeedsTLS):
		return ""
	case errors.Is(err, mbox.ErrUnavailable):
		return "mailbox directory unavailable"
	}
	return fmt.Sprintf("backend unavailable: %.200s", backend.Cause(err))
}

// Backend is the connection to a user's backend.
type Backend struct {
	*backend.Conn
	Reader bufio.Reader
	leg    leg
	set    Backends
}

// ReadLine reads a line of at most 8 KiB without its end.
func (b *Backend) ReadLine() (string, error) {
	line, err := imapwire.ReadLine(&b.Reader, nil, 8192)
	if err != nil {
		return "", fmt.Errorf("%w: %w", ErrProtocol, err)
	}
	return string(line), nil
}

// Write implements io.Writer.
func (b *Backend) Write(p []byte) (int, error) { return b.leg.Write(p) }

// Say sends text, to which an answer is due. One that is there already would be taken for it.
func (b *Backend) Say(text string) error {
	if err := b.Unasked(&b.Reader); err != nil {
		return fmt.Errorf("%w: %w", ErrProtocol, err)
	}
	if _, err := b.leg.Write([]byte(text)); err != nil {
		return fmt.Errorf("%w: %w", ErrProtocol, err)
	}
	return nil
}

// Ask sends a line and returns the first line of the response.
func (b *Backend) Ask(line string) (string, error) {
	if err := b.Say(line + "\r\n"); err != nil {
		return "", err
	}
	return b.ReadLine()
}

// Capabilities sends POP3's or NNTP's command for them, and returns them with their arguments. A backend whose response
// does not begin with success has none.
func (b *Backend) Capabilities(command, success string) (map[string]string, error) {
	caps := make(map[string]string)
	line, err := b.Ask(command)
	if err != nil || !strings.HasPrefix(line, success) {
		return caps, err
	}

	for range 100 {
		line, err := b.ReadLine()
		if err != nil || line == "." {
			return caps, err
		}
		name, args, _ := strings.Cut(line, " ")
		caps[strings.ToUpper(name)] = args
	}
	return nil, fmt.Errorf("%w: endless capabilities", ErrProtocol)
}

// StartTLS performs the handshake and drops what came before it.
func (b *Backend) StartTLS(ctx context.Context) error {
	if err := b.Conn.StartTLS(ctx); err != nil {
		return err
	}
	b.Reader.Reset(&b.leg)
	return nil
}

// SignOn runs a SASL exchange as authz. start sends the command with the initial response (nil for
// none) and more a response; both return the server's next challenge, or done (with its
// final message, if it came along; otherwise nil).
func (b *Backend) SignOn(offered []string, authz string, start func(mech string, initial []byte) (challenge []byte, done bool, err error),
	more func(response []byte) (challenge []byte, done bool, err error)) error {
	mech, client, err := b.set.SASL(b.Server(), offered, authz, b.Secured())
	if err != nil {
		return fmt.Errorf("%w: %w", ErrOurIdentity, err)
	}
	_, initial, err := client.Start()
	if err != nil {
		return fmt.Errorf("%w: %w", ErrOurIdentity, err)
	}
	challenge, done, err := start(mech, initial)
	for range 8 {
		if err != nil || done && challenge == nil {
			return err
		}
		response, err2 := client.Next(challenge)
		if err2 != nil {
			return fmt.Errorf("%w: %w", ErrProtocol, err2)
		}
		if done {
			return nil // with a final message, which was right
		}
		challenge, done, err = more(response)
	}
	return fmt.Errorf("%w: too many authentication steps", ErrProtocol)
}

// SignOn is a protocol's dialogue with a backend from the greeting until it has accepted authz. Its
// errors wrap backend.ErrDown or are *Refused.
type SignOn func(ctx context.Context, b *Backend, authz string) error

// Connect signs on to the backend of a mailbox as authz, and makes the session that of account. When
// that fails and the map turns out to have changed, it tries the new place.
func (c *Session) Connect(account auth.Account, authz string, name mbox.Name, signOn SignOn) (*Backend, error) {
	if err := c.admit(account); err != nil {
		return nil, err
	}
	b, err := c.reach(authz, name, signOn)
	c.mu.Lock()
	defer c.mu.Unlock()
	if err == nil && c.reason != "" { // ended meanwhile, by somebody who could not see b yet
		b.Close()
		err = fmt.Errorf("%s: %w", c.reason, mbox.ErrUnavailable)
	}
	if err == nil && locate.Held(c.cfg.Directory.View(), name) { // since the lookup, so Occupants has missed it
		b.Close()
		err = fmt.Errorf("opening %s: %w", name, ErrMoving)
	}
	if err != nil {
		c.srv.users.Release(account.Name)
		c.slot.Reset()
		return nil, err
	}
	c.user, c.by, c.admin, c.credential, c.backend, c.mailbox = account.Name, account.By, account.Admin, account.Credential, b, name
	c.srv.metrics.logins.WithLabelValues("ok").Inc()
	c.Log = c.Log.With("user", account.Name, "backend", string(b.Server()))
	c.Log.Info("login", append([]any{"tls", c.TLS()}, account.Facts()...)...)
	return b, nil
}

// reach signs on to the backend that holds name.
func (c *Session) reach(authz string, name mbox.Name, signOn SignOn) (*Backend, error) {
	server, err := c.find(c.Ctx, name, false)
	if err != nil {
		return nil, err
	}
	b, err := c.srv.Open(c.Ctx, server, authz, signOn)
	if err != nil && c.Ctx.Err() == nil {
		if now, findErr := c.find(c.Ctx, name, true); findErr == nil && now != server {
			c.Log.Info("mailbox has moved", "backend", string(server), "to", string(now), "err", err)
			b, err = c.srv.Open(c.Ctx, now, authz, signOn)
		} else if errors.Is(findErr, ErrNoMailbox) || errors.Is(findErr, ErrMoving) {
			err = findErr
		}
	}
	return b, err
}

// find returns the server of an active mailbox. Presence is believed at once unless fresh is asked
// for; absence and reservation only after a barrier.
func (c *Session) find(ctx context.Context, name mbox.Name, fresh bool) (mbox.Server, error) {
	if !c.cfg.Directory.Synced() {
		return "", fmt.Errorf("finding %s: no complete copy of the map yet: %w", name, mbox.ErrUnavailable)
	}
	locator := locate.Locator{Directory: c.cfg.Directory, Timeout: c.cfg.Limits.Barrier}
	find := locator.Find
	if fresh {
		find = locator.Confirm
	}
	r := find(ctx, name)
	switch r.Status {
	case locate.Found:
	case locate.NotFound:
		return "", fmt.Errorf("finding %s: %w", name, ErrNoMailbox)
	case locate.Creating, locate.Moving:
		return "", fmt.Errorf("finding %s: %w", name, ErrMoving)
	default:
		return "", fmt.Errorf("finding %s: %w", name, r.Err)
	}
	server := r.Server()
	if c.cfg.Self != "" && server == c.cfg.Self {
		c.Log.Error("the map lists this frontend as a backend", "mailbox", string(name), "backend", string(server))
		return "", fmt.Errorf("finding %s: the map points to this frontend: %w", name, backend.ErrDown)
	}
	return server, nil
}

// Open connects to a server and signs on as authz. The time for signing on begins once it is connected: before, it may
// have had to wait for its turn.
func (s *Server) Open(ctx context.Context, server mbox.Server, authz string, signOn SignOn) (*Backend, error) {
	conn, err := s.cfg.Backends.Dial(ctx, server, s.proto.Service)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, s.cfg.Limits.Backend)
	defer cancel()
	b := &Backend{Conn: conn, set: s.cfg.Backends}
	b.leg = leg{Conn: conn, stall: s.cfg.Limits.Write, last: new(atomic.Int64), ack: conn.Acknowledge}
	b.Reader.Reset(&b.leg)
	deadline, _ := ctx.Deadline()
	conn.SetReadDeadline(deadline)
	release := context.AfterFunc(ctx, func() { conn.SetReadDeadline(time.Unix(1, 0)) })
	err = signOn(ctx, b, authz)
	release()
	switch {
	case authz != "" && locate.OffLimits(s.cfg.Directory.View(), server):
		err = ErrMoving
	case errors.Is(err, ErrOurIdentity):
		s.cfg.Backends.LoginFailed(server, s.proto.Service, err)
	case err == nil && authz != "", // without a user, only the greeting was read
		errors.Is(err, backend.ErrDown) && !errors.Is(ctx.Err(), context.Canceled):
		s.cfg.Backends.LoginEnded(server, s.proto.Service, err)
	}
	if err != nil {
		conn.Close()
		return nil, fmt.Errorf("logging in to %s: %w", server, err)
	}
	return b, nil
}

// Locate returns the server of an active mailbox.
func (c *Session) Locate(name mbox.Name) (mbox.Server, error) { return c.find(c.Ctx, name, false) }

// LocateAgain is Locate for a mailbox that the server does not show: it may have moved.
func (c *Session) LocateAgain(name mbox.Name) (mbox.Server, error) { return c.find(c.Ctx, name, true) }
