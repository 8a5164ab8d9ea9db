package simnet

import (
	"bytes"
	"io"
	"net"
	"os"
	"syscall"
	"time"
)

// segment is data, or else the end of a direction: io.EOF for a FIN, or the error of a reset.
type segment struct {
	data    []byte
	end     error
	arrival time.Time
}

// Conn is one end of a connection. It is a socket.Virtual.
type Conn struct {
	owner         *Process
	local, remote endpoint
	peer          *Conn

	unsent, received []segment
	lastArrival      time.Time // nothing is received earlier, which keeps the order
	deadline         time.Time // for reading
	changed          signal
	silence          *time.Timer // runs while the peer cannot be reached

	closed, writeShut, readShut bool
	abortive                    bool  // Close resets the connection
	vanished                    bool  // with its host, so the peer learns of that only by sending
	broken                      error // for writers
}

func newConn(owner *Process, local, remote endpoint) *Conn {
	c := &Conn{owner: owner, local: local, remote: remote}
	owner.net.conns[c] = true
	return c
}

// LocalAddr implements net.Conn.
func (c *Conn) LocalAddr() net.Addr { return c.local.netAddr() }

// RemoteAddr implements net.Conn.
func (c *Conn) RemoteAddr() net.Addr { return c.remote.netAddr() }

// SetWriteDeadline does nothing, because no write waits.
func (c *Conn) SetWriteDeadline(time.Time) error { return nil }

// SetDeadline implements net.Conn.
func (c *Conn) SetDeadline(t time.Time) error { return c.SetReadDeadline(t) }

// SetReadDeadline implements net.Conn.
func (c *Conn) SetReadDeadline(t time.Time) error {
	c.owner.net.mu.Lock()
	defer c.owner.net.mu.Unlock()
	c.deadline = t
	c.changed.fire()
	return nil
}

// Read implements net.Conn.
func (c *Conn) Read(p []byte) (int, error) {
	c.owner.enter()
	defer c.owner.net.mu.Unlock()
	for {
		until := c.deadline
		if !c.closed && !until.IsZero() && !time.Now().Before(until) {
			return 0, c.remote.failure("read", os.ErrDeadlineExceeded)
		}
		if c.readable() {
			return c.read(p)
		}

		if len(c.received) > 0 && (until.IsZero() || c.received[0].arrival.Before(until)) {
			until = c.received[0].arrival
		}
		c.owner.await(&c.changed, until)
	}
}

// Poll implements socket.Virtual.
func (c *Conn) Poll(p []byte) (int, error) {
	c.owner.enter()
	defer c.owner.net.mu.Unlock()
	if !c.readable() {
		return 0, syscall.EAGAIN
	}
	return c.read(p)
}

func (c *Conn) hasArrived() bool {
	return len(c.received) > 0 && !time.Now().Before(c.received[0].arrival)
}

func (c *Conn) readable() bool { return c.closed || c.readShut || c.hasArrived() }

func (c *Conn) read(p []byte) (n int, err error) {
	if c.closed {
		return 0, c.remote.failure("read", net.ErrClosed)
	}

	for n < len(p) && c.hasArrived() && c.received[0].end == nil {
		first := &c.received[0]
		copied := copy(p[n:], first.data)
		n, first.data = n+copied, first.data[copied:]
		if len(first.data) == 0 {
			c.received = c.received[1:]
		}
	}

	switch {
	case n > 0 || len(p) == 0:
		return n, nil
	case c.hasArrived():
		return 0, c.received[0].end
	}
	return 0, io.EOF // after Shutdown
}

// PeerState implements socket.Virtual.
func (c *Conn) PeerState() (ended, unread bool) {
	c.owner.enter()
	defer c.owner.net.mu.Unlock()
	for _, s := range c.received {
		ended = ended || s.end != nil && !time.Now().Before(s.arrival)
	}
	return ended || c.closed, c.hasArrived()
}

// Write implements net.Conn.
func (c *Conn) Write(p []byte) (int, error) {
	c.owner.enter()
	defer c.owner.net.mu.Unlock()
	switch {
	case c.closed:
		return 0, c.remote.failure("write", net.ErrClosed)
	case c.writeShut:
		return 0, c.remote.failure("write", syscall.EPIPE)
	case c.broken != nil:
		return 0, c.broken
	case len(p) > 0:
		c.send(segment{data: bytes.Clone(p)})
	}
	return len(p), nil
}

// Shutdown implements socket.Virtual.
func (c *Conn) Shutdown(both bool) {
	c.owner.enter()
	defer c.owner.net.mu.Unlock()
	if !c.writeShut && !c.closed {
		c.send(segment{end: io.EOF})
	}
	c.writeShut, c.readShut = true, c.readShut || both
	c.changed.fire()
}

// CloseWrite is that of net.TCPConn.
func (c *Conn) CloseWrite() error {
	c.Shutdown(false)
	return nil
}

// SetLinger is that of net.TCPConn: after 0, Close discards what is unsent.
func (c *Conn) SetLinger(seconds int) error {
	c.owner.net.mu.Lock()
	defer c.owner.net.mu.Unlock()
	c.abortive = seconds == 0
	return nil
}

// Close implements net.Conn.
func (c *Conn) Close() error {
	c.owner.enter()
	defer c.owner.net.mu.Unlock()
	c.close()
	return nil
}

func (c *Conn) close() {
	if c.closed {
		return
	}
	c.closed, c.received = true, nil
	c.changed.fire()

	switch {
	case c.owner.host.off:
		c.vanished, c.unsent = true, nil
	case c.abortive:
		c.unsent = nil
		c.send(c.peer.reset())
	default:
		c.send(segment{end: io.EOF})
	}
	c.review()
}

func (c *Conn) reset() segment { return segment{end: c.remote.failure("read", syscall.ECONNRESET)} }

func (c *Conn) send(s segment) {
	c.unsent = append(c.unsent, s)
	c.flush()
}

func (c *Conn) flush() {
	if len(c.unsent) == 0 || !c.owner.net.passes(c.owner.host, c.peer.owner.host) {
		return
	}

	unsent := c.unsent
	c.unsent = nil
	for _, s := range unsent {
		switch {
		case !c.peer.closed:
			c.peer.receive(s)
		case s.end == nil:
			c.peer.send(c.reset())
		}
	}
}

func (c *Conn) receive(s segment) {
	if arrival := time.Now().Add(c.owner.net.latency()); arrival.After(c.lastArrival) {
		c.lastArrival = arrival
	}
	s.arrival = c.lastArrival
	c.received = append(c.received, s)
	if s.end != nil && s.end != io.EOF { //nolint:errorlint // it is never wrapped
		c.broken = s.end
	}
	c.changed.fire()
}

// review sends what a fault has held back, and starts or stops the timer for a silent peer.
func (c *Conn) review() {
	c.flush()
	n, here, there := c.owner.net, c.owner.host, c.peer.owner.host
	finished := c.closed && len(c.unsent) == 0
	if finished {
		delete(n.conns, c)
	}

	silent := !finished && (c.peer.vanished || !n.passes(here, there) || !n.passes(there, here))
	switch {
	case silent && c.silence == nil:
		c.silence = time.AfterFunc(silenceLimit, c.timeOut)
	case !silent && c.silence != nil:
		c.silence.Stop()
		c.silence = nil
	}
}

func (c *Conn) timeOut() {
	c.owner.net.mu.Lock()
	defer c.owner.net.mu.Unlock()
	c.unsent, c.vanished = nil, true
	if !c.closed {
		c.receive(segment{end: c.remote.failure("read", syscall.ETIMEDOUT)})
	}
	c.review()
	c.peer.review()
}
