package backend

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"murder/internal/mbox"
	"murder/internal/socket"
)

const (
	drainPoll = 5 * time.Millisecond
	// slowReader is how long Drain waits for a session that does not read its response.
	slowReader = time.Second
)

// Drain ends all connections to a server, except probes. It shuts down their sending side: the server completes
// the commands that it has received, drops incomplete ones, and closes its side. When Drain returns nil, the server has
// nothing more to do for those connections. It fails if ctx ends while the server still works on a command.
//
// For lmtpd, pop3d and work that takes several commands, see PostponeDrain.
func (s *Set) Drain(ctx context.Context, name mbox.Server) error {
	_, srv := s.use(name)
	srv.open.mu.Lock()
	conns := slices.Collect(maps.Keys(srv.open.all))
	srv.open.mu.Unlock()
	conns = slices.DeleteFunc(conns, func(c *Conn) bool { return c.prober != nil })

	for began := time.Now(); ; {
		conns = slices.DeleteFunc(conns, func(c *Conn) bool {
			if c.busy.Load() {
				return false
			}
			c.shutDown(unix.SHUT_WR)                                   // repeating it changes nothing
			if !c.judged.Load() && (c.svc == POP3 || c.svc == Sieve) { // their clients send nothing before the greeting
				return true
			}
			ended, unread := c.peerState()
			if !ended && unread && time.Since(began) > slowReader { // such as a download over a slow link
				c.shutDown(unix.SHUT_RDWR)
				return true
			}
			return ended
		})
		if len(conns) == 0 {
			return nil
		}
		select {
		case <-time.After(drainPoll):
		case <-ctx.Done():
			return fmt.Errorf("%s is still working on %d commands: %w", name, len(conns), ctx.Err())
		}
	}
}

// PostponeDrain makes Drain wait until done is called before it shuts this connection down.
//
// Cyrus: lmtpd sends its replies only when a read would block (lib/prot.c, prot_fill), so it sees the end of its input
// first. With TLS it then cannot write, because that is a fatal error in OpenSSL 3. Without TLS it adds a 421
// (imap/lmtpengine.c, lmtpmode), which puts the other replies in doubt. The MTA would send a stored message again.
func (c *Conn) PostponeDrain() (done func()) {
	c.busy.Store(true)
	return func() { c.busy.Store(false) }
}

// control calls f with the connection's socket, unless that is closed.
func (c *Conn) control(f func(fd int)) {
	sc, ok := c.raw.(syscall.Conn)
	if !ok {
		c.raw.Close()
		return
	}
	if raw, err := sc.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { f(int(fd)) }) // it fails only if the socket is closed
	}
}

func (c *Conn) shutDown(how int) {
	if conn, ok := c.raw.(socket.Virtual); ok {
		conn.Shutdown(how == unix.SHUT_RDWR)
		return
	}
	c.control(func(fd int) { _ = unix.Shutdown(fd, how) }) // it fails only if the connection has ended
}

// peerState reports, without reading, whether the server has closed its side and whether a response waits to be read.
func (c *Conn) peerState() (ended, unread bool) {
	if conn, ok := c.raw.(socket.Virtual); ok {
		return conn.PeerState()
	}
	ended = true
	c.control(func(fd int) {
		fds := []unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}
		_, err := unix.Poll(fds, 0)
		ended, unread = err == nil && fds[0].Revents&(unix.POLLHUP|unix.POLLERR) != 0, fds[0].Revents&unix.POLLIN != 0
	})
	return ended, unread
}
