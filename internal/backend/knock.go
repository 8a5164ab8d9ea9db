package backend

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/netip"
	"strconv"
	"time"

	"murder/internal/tlsconf"
)

// LoginLimit is how long one login may take. Cyrus looks up the client's name before each greeting and before implicit TLS
// (global.c, get_clienthost), which costs 5 s for each dead name server. It delays a refusal by another 3 s (failedloginpause).
const LoginLimit = 15 * time.Second

// KnockLimit is how long Knock waits for a connection. It allows for one lost SYN, which is repeated after a second.
const KnockLimit = 1500 * time.Millisecond

// Sign is the evidence that a server runs. A higher value is stronger. Nodes send each other these numbers.
type Sign int

// The signs of life.
const (
	NoSign  Sign = iota // the connection failed, or was closed without a byte, as a TCP proxy does for a dead server
	Accepts             // the connection stayed open and idle: the server is slow or hung
	Greets              // it sent something, even an error
)

// Knock tests whether a service runs, even on a fenced server, and returns its first line. It waits that long for the line, sends no
// credentials, and records nothing.
func (s Settings) Knock(ctx context.Context, svc Service, wait time.Duration) (sign Sign, greeting string) {
	conn := s.connectAny(ctx, svc)
	if conn == nil {
		return NoSign, ""
	}
	defer conn.Close()
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	defer context.AfterFunc(ctx, func() { conn.Close() })()

	heard := &heardConn{Conn: conn}
	var stream net.Conn = heard
	if s.TLS == Implicit {
		stream = tls.Client(heard, tlsconf.Unverified("")) // a server with a bad certificate runs too
	}
	line, err := bufio.NewReader(stream).ReadSlice('\n')

	switch {
	case heard.any:
		return Greets, string(line)
	case errors.Is(err, net.ErrClosed):
		return Accepts, ""
	}
	return NoSign, ""
}

// connectAny returns nil if no address accepts a connection. A slow name lookup does not count against KnockLimit.
func (s Settings) connectAny(ctx context.Context, svc Service) net.Conn {
	addrs, err := s.Network.Lookup(ctx, s.Host)
	if err != nil {
		return nil
	}
	dialer := net.Dialer{Timeout: KnockLimit}
	if s.Bind.IsValid() {
		dialer.LocalAddr = net.TCPAddrFromAddrPort(netip.AddrPortFrom(s.Bind, 0))
	}

	conns := make(chan net.Conn)
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	for _, addr := range addrs {
		go func() {
			address := net.JoinHostPort(addr.Unmap().String(), strconv.Itoa(s.Port(svc)))
			conn, _ := s.Network.Dial(ctx, dialer, address) // nil on failure
			conns <- conn
		}()
	}

	var first net.Conn
	for range addrs {
		switch conn := <-conns; {
		case conn == nil:
		case first == nil:
			first = conn
			cancel()
		default:
			conn.Close()
		}
	}
	return first
}

// heardConn notes whether a byte has arrived, which a failed TLS handshake would hide.
type heardConn struct {
	net.Conn
	any bool
}

func (c *heardConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.any = c.any || n > 0
	return n, err
}
