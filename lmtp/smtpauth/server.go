// Package smtpauth checks an MTA's SMTP AUTH logins. It serves the client side of Dovecot's authentication protocol
// (https://doc.dovecot.org/developer_manual/design/auth_protocol).
//
// The protocol has no authentication of its own, and the MTA states the address that is rate limited. So only the MTA
// may reach the socket.
//
// Known gap: a connection has one login at a time, which is all that Postfix and Exim use.
package smtpauth

import (
	"bufio"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"sync/atomic"
	"time"

	"murder/internal/auth"
	"murder/internal/listen"
)

// Protocol is the name of these logins in logs, metrics, app passwords and the sources' queries.
const Protocol = "smtp"

const writeLimit = 30 * time.Second

// Server checks logins. Its methods may be called from any goroutine.
type Server struct {
	auth        *auth.Mechanisms
	log         *slog.Logger
	gate        listen.Gate[*conn]
	connections atomic.Uint32
}

// New returns a server that listens on nothing yet. At the limit of connections, the one that has been idle longest is closed.
func New(mechanisms *auth.Mechanisms, connections int, log *slog.Logger) *Server {
	s := &Server{auth: mechanisms, log: log.With("protocol", Protocol)}
	s.gate.Limit = listen.NewSlots(listen.Limits{Total: connections}, s.log)
	s.gate.Log = s.log
	return s
}

// Serve accepts connections until the server is shut down, which returns nil, or ln fails. It closes ln.
func (s *Server) Serve(ln net.Listener) error { return s.gate.Serve(ln, s.serve) }

// Shutdown stops accepting, finishes the current checks and closes the connections.
func (s *Server) Shutdown(ctx context.Context) error { return s.gate.Shutdown(ctx) }

// conn is one process of the MTA.
type conn struct {
	net.Conn
	cancel context.CancelFunc
}

// Drain implements listen.Session. Postfix reconnects for its next login.
func (c *conn) Drain() { _ = c.SetReadDeadline(time.Now()) }

// Cut implements listen.Session.
func (c *conn) Cut() {
	c.cancel()
	c.Close()
}

func (c *conn) send(text string) error {
	_ = c.SetWriteDeadline(time.Now().Add(writeLimit)) // if this fails, so does the write
	_, err := io.WriteString(c, text)
	return err
}

func (s *Server) serve(nc net.Conn) {
	ctx, cancel := context.WithCancel(context.Background())
	c := &conn{Conn: nc, cancel: cancel}
	defer c.Cut()
	slot, leave, err := s.gate.Enter(netip.Addr{}, c, c.Cut)
	if err != nil {
		return
	}
	defer leave()

	if err := s.run(ctx, c, slot); errors.Is(err, errProtocol) || errors.Is(err, bufio.ErrTooLong) {
		s.log.Warn("closed a connection to smtp_auth.socket", "err", err)
	}
}

// run responds to requests in order. There is no read timeout: Postfix keeps its connection for the life of a process.
func (s *Server) run(ctx context.Context, c *conn, slot *listen.Slot) error {
	if err := c.send(s.handshake()); err != nil {
		return err
	}

	current := login{auth: s.auth}
	defer current.abandon()
	lines := bufio.NewScanner(c)
	lines.Buffer(nil, maxLine)
	for lines.Scan() && lines.Err() == nil { // after an error, the line is incomplete
		r, err := parse(lines.Text())
		if err != nil {
			return err
		}
		if r.id == "" {
			continue
		}

		slot.Reset()
		reply, err := current.handle(ctx, r)
		if err != nil {
			// Postfix (xsasl_dovecot_server.c) and Exim (auths/dovecot.c) report every FAIL as a wrong password, also
			// with the protocol's "temp" or "code=temp_fail". Only a lost connection is a temporary failure for them.
			return err
		}
		if err := c.send(reply); err != nil {
			return err
		}
	}
	return lines.Err()
}

// properties are what Postfix's smtpd_sasl_security_options selects by.
var properties = map[string]string{
	auth.Plain: "\tplaintext", auth.Login: "\tplaintext", auth.OAuthBearer: "\tplaintext", auth.XOAuth2: "\tplaintext",
	auth.ScramSHA1: "\tmutual-auth", auth.ScramSHA256: "\tmutual-auth",
}

// handshake offers the mechanisms of an encrypted connection. Both MTAs need MECH before SPID.
func (s *Server) handshake() string {
	text := "VERSION\t1\t2\n"
	for _, mech := range s.auth.Names(auth.Conn{Protocol: Protocol, ProxyTLS: true}) {
		text += "MECH\t" + mech + properties[mech] + "\n"
	}

	var cookie [16]byte // required, but only Dovecot's own master uses it
	rand.Read(cookie[:])
	return fmt.Sprintf("%sSPID\t%d\nCUID\t%d\nCOOKIE\t%x\nDONE\n", text, os.Getpid(), s.connections.Add(1), cookie)
}
