package csync

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"

	"murder/internal/auth"
	"murder/internal/listen"
)

// maxCommands limits the commands before the login. sync_client sends two.
const maxCommands = 8

const (
	// Greeting begins a greeting without a login. A text and the end of the line must follow.
	Greeting = "* SIEVE-MAILBOX\r\n* REPLICATION-ARCHIVE\r\n* OK "
	// relayBanner ends the greeting.
	relayBanner = " murder replication relay"
)

// Server accepts logins.
type Server struct {
	Name string // in the greeting
	Auth *auth.Mechanisms
	TLS  *tls.Config // nil without a certificate
	// AllowPlaintext permits a login without STARTTLS, and with it mail in clear text.
	AllowPlaintext bool
	// Degraded, if set, reports whether an agent should prefer another relay.
	Degraded func(agent string) bool
	// FromAgents is set for connections that the cluster's own TLS protects. Only those can have a Role.
	FromAgents bool
}

// LoginError is a login with wrong credentials.
type LoginError struct {
	User string // as claimed
	Err  error
}

func (e *LoginError) Error() string { return e.Err.Error() }
func (e *LoginError) Unwrap() error { return e.Err }

// Login is a client that has authenticated. It waits for Admit or Refuse.
type Login struct {
	auth.Result
	Agent string // that claims to have forwarded the connection
	Role  Role
	conn  *Conn
}

// Admit confirms the login, and returns the connection.
func (l *Login) Admit() (*Conn, error) { return l.conn, l.conn.writeLine("OK Success") }

// Refuse tells the client why it is not served. The caller closes the connection.
func (l *Login) Refuse(reason string) {
	_ = l.conn.writeLine("NO " + Text(reason)) // it may have left
}

// ErrHandshake marks the errors of Accept that come from STARTTLS.
var ErrHandshake = errors.New("TLS handshake")

// Accept runs the dialogue until the client has authenticated. A client gets one attempt. The caller sets a deadline on the
// connection, and closes it.
func (s *Server) Accept(ctx context.Context, raw net.Conn) (*Login, error) {
	c := newConn(raw)
	peer := auth.Conn{Protocol: "csync", Peer: listen.AddrPort(raw.RemoteAddr()), Local: listen.AddrPort(raw.LocalAddr())}
	if err := s.greet(c, peer); err != nil {
		return nil, err
	}
	login := &Login{}
	for range maxCommands {
		line, err := c.readLine()
		if err != nil {
			return nil, err
		}
		verb, args, _ := strings.Cut(line, " ")
		switch verb = strings.ToUpper(verb); {
		case verb == "AUTHENTICATE":
			login.conn = c
			return s.authenticate(ctx, login, peer, args)
		case verb == roleCommand && s.FromAgents:
			login.Role, peer.TLS = parseRole(args), &tls.ConnectionState{}
			err = c.writeLine("OK Role accepted")
		case verb == "STARTTLS" && s.TLS != nil && peer.TLS == nil:
			if err := c.writeLine("OK Begin TLS negotiation now"); err != nil {
				return nil, err
			}
			secured := tls.Server(raw, s.TLS)
			if err := listen.Handshake(ctx, secured); err != nil {
				return nil, fmt.Errorf("%w: %w", ErrHandshake, err)
			}
			c, peer.TLS = newConn(secured), new(secured.ConnectionState()) // drops what was pipelined in clear text
			err = s.greet(c, peer)
		case verb == "NOOP":
			var reply string
			login.Agent, reply = s.noop(args)
			err = c.writeLine(reply)
		case verb == "EXIT":
			return nil, errors.Join(net.ErrClosed, c.writeLine("OK Finished"))
		default:
			err = c.writeLine("NO Please authenticate first")
		}
		if err != nil {
			return nil, err
		}
	}
	return nil, errors.New("too many commands before the login")
}

// mechanisms are empty while TLS is required. Cyrus: backend.c, backend_authenticate, starts TLS only if none is offered.
func (s *Server) mechanisms(peer auth.Conn) []string {
	if peer.TLS == nil && !s.AllowPlaintext {
		return nil
	}
	return s.Auth.Names(peer)
}

// greet announces the extensions of all releases, because the replica is not known before the login. The client then
// negotiates them with the replica. Cyrus: sync_support.c, sync_do_enable.
func (s *Server) greet(c *Conn, peer auth.Conn) error {
	var b strings.Builder
	if mechs := s.mechanisms(peer); len(mechs) > 0 {
		b.WriteString("* SASL " + strings.Join(mechs, " ") + "\r\n")
	}
	if s.TLS != nil && peer.TLS == nil {
		b.WriteString("* STARTTLS\r\n")
	}
	return c.writeLine(b.String() + Greeting + s.Name + relayBanner)
}

func (s *Server) authenticate(ctx context.Context, login *Login, peer auth.Conn, args string) (*Login, error) {
	c := login.conn
	mech, initial, hasInitial := strings.Cut(args, " ")
	refuse := func(user, text string, err error) (*Login, error) {
		login.Refuse(text)
		return nil, &LoginError{user, err}
	}
	if !slices.Contains(s.mechanisms(peer), strings.ToUpper(mech)) {
		return refuse("", "mechanism not offered", fmt.Errorf("mechanism %.32q is not offered (TLS: %t)", mech, peer.TLS != nil))
	}
	x, err := s.Auth.Start(ctx, mech, peer)
	if err != nil {
		return refuse("", "authentication failed", err)
	}
	var response []byte
	if hasInitial {
		response, err = decode(initial)
	}
	for err == nil { // each mechanism has a fixed number of steps
		challenge, done, refusal := x.Next(response)
		if done {
			login.Result = x.Result()
			return login, nil
		}
		if err = refusal; err != nil {
			break
		}
		if err := c.writeLine("+ " + encode(challenge)); err != nil {
			return nil, err
		}
		line, lost := c.readLine()
		if lost != nil {
			return nil, lost
		}
		response, err = decode(line) // "*" cancels
	}
	return refuse(x.User(), "authentication failed", err)
}
