package listen

import (
	"log/slog"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"
)

// Proxied returns ln, or, if some addresses are trusted, a listener whose connections from there have the address of
// the client that they name, as Named reads it. RemoteAddr, like LocalAddr and Read, waits for the header: do not ask
// in the loop that accepts.
func Proxied(ln net.Listener, trusted []netip.Prefix, log *slog.Logger) net.Listener {
	if len(trusted) == 0 {
		return ln
	}
	return &proxiedListener{ln, trusted, log}
}

type proxiedListener struct {
	net.Listener
	trusted []netip.Prefix
	log     *slog.Logger
}

// Accept implements net.Listener.
func (l *proxiedListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil || !Trusts(l.trusted, AddrPort(conn.RemoteAddr()).Addr()) {
		return conn, err
	}
	return &proxiedConn{Conn: conn, of: l, peer: conn.RemoteAddr(), local: conn.LocalAddr()}, nil
}

// proxiedConn is a connection that begins with a header.
type proxiedConn struct {
	net.Conn
	of          *proxiedListener
	once        sync.Once
	peer, local net.Addr
	err         error
	nameless    atomic.Bool // err is set

	mu       sync.Mutex
	deadline time.Time // for reading, which the header has one of its own for
}

// name reads the header.
func (c *proxiedConn) name() {
	c.once.Do(func() {
		peer, local, err := Named(c.Conn, c.of.trusted)
		c.mu.Lock()
		c.Conn.SetReadDeadline(c.deadline)
		c.mu.Unlock()
		if c.err = err; err != nil {
			c.nameless.Store(true)
			LogBadHeader(c.of.log, err)
			return
		}
		c.peer, c.local = net.TCPAddrFromAddrPort(peer), net.TCPAddrFromAddrPort(local)
	})
}

// Read implements net.Conn.
func (c *proxiedConn) Read(p []byte) (int, error) {
	if c.name(); c.err != nil {
		return 0, c.err
	}
	return c.Conn.Read(p)
}

// Write implements net.Conn. It waits for no header, as a full server says so at once; but who has sent something else
// is not even greeted.
func (c *proxiedConn) Write(p []byte) (int, error) {
	if c.nameless.Load() {
		return 0, c.err
	}
	return c.Conn.Write(p)
}

// RemoteAddr implements net.Conn.
func (c *proxiedConn) RemoteAddr() net.Addr {
	c.name()
	return c.peer
}

// LocalAddr implements net.Conn.
func (c *proxiedConn) LocalAddr() net.Addr {
	c.name()
	return c.local
}

// SetReadDeadline implements net.Conn.
func (c *proxiedConn) SetReadDeadline(t time.Time) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.deadline = t
	return c.Conn.SetReadDeadline(t)
}

// SetDeadline implements net.Conn.
func (c *proxiedConn) SetDeadline(t time.Time) error {
	if err := c.SetReadDeadline(t); err != nil {
		return err
	}
	return c.SetWriteDeadline(t)
}

// CloseWrite ends our direction.
func (c *proxiedConn) CloseWrite() error {
	if half, ok := c.Conn.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return nil
}
