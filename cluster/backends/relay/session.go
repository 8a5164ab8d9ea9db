package relay

import (
	"context"
	"errors"
	"io"
	"net"
	"sync/atomic"
	"time"

	"murder/internal/csync"
	"murder/internal/listen"
	"murder/internal/mbox"
)

const (
	// bufferSize is all that a session holds of a message, in each direction.
	bufferSize = 32 << 10
	// finishLimit is how long the replica gets to finish the command that it has received when a session is cut.
	finishLimit = 2 * time.Second
)

// session is one connection from a backend.
type session struct {
	*Service
	socket net.Conn
	ctx    context.Context // its cause says why the session was cut
	cancel context.CancelCauseFunc
	done   chan struct{} // closed when the replica can no longer act on it

	backend, replica mbox.Server // fixed before it is in Service.sessions
	admitted         atomic.Bool
	// waiting is when the replica was last sent something that it has not responded to; nil if there is nothing.
	waiting atomic.Pointer[time.Time]
}

func newSession(s *Service, socket net.Conn) *session {
	c := &session{Service: s, socket: socket, done: make(chan struct{})}
	c.ctx, c.cancel = context.WithCancelCause(context.Background())
	return c
}

// cut ends the session. The first reason counts.
func (c *session) cut(reason error) {
	c.cancel(reason)
	c.socket.Close()
}

func (c *session) cutUnlessAdmitted(reason error) {
	if !c.admitted.Load() {
		c.cut(reason)
	}
}

// Cut implements listen.Session.
func (c *session) Cut() { c.cut(listen.ErrClosing) }

// Drain implements listen.Session. A synchronously replicated delivery may finish its command.
func (c *session) Drain() {
	if c.waiting.Load() == nil {
		c.Cut()
	}
}

// relay copies bytes in both directions until either side closes or the session is cut.
func (c *session) relay(client *csync.Conn, replica *csync.Replica) {
	c.admitted.Store(true)
	open := c.metrics.connections.WithLabelValues(string(c.backend))
	open.Inc()
	defer open.Dec()
	// sync_server exits at the end of its input, so its EOF shows that it has applied its last command.
	context.AfterFunc(c.ctx, func() {
		half, ok := replica.Socket.(interface{ CloseWrite() error })
		if !ok || errors.Is(context.Cause(c.ctx), errSilent) || half.CloseWrite() != nil ||
			replica.Socket.SetDeadline(time.Now().Add(finishLimit)) != nil {
			replica.Socket.Close()
		}
	})
	sent := make(chan struct{})
	go func() {
		defer close(sent)
		c.cut(c.send(client, replica))
	}()
	c.cut(c.receive(client, replica))
	_, _ = io.Copy(io.Discard, replica) // until its EOF or the deadline
	<-sent
	reason := context.Cause(c.ctx)
	if label, ok := cutReasons[reason]; ok {
		c.metrics.cuts.WithLabelValues(label).Inc()
		c.host.Log.Warn("replication connection closed", "backend", c.backend, "replica", c.replica, "err", reason)
	}
}

func (c *session) send(client io.Reader, replica io.Writer) error {
	buf, bytes := make([]byte, bufferSize), c.metrics.bytes.WithLabelValues(string(c.backend))
	for {
		n, err := client.Read(buf)
		if n == 0 {
			return err
		}
		// Checked for each write, because this process may have been paused since the last one.
		if !c.lease.valid() && c.renew(c.ctx) != nil {
			return errNoLease
		}
		if err := c.ctx.Err(); err != nil {
			return err
		}
		c.markers.scan(buf[:n])
		c.waiting.Store(new(time.Now()))
		if _, err := replica.Write(buf[:n]); err != nil {
			return err
		}
		bytes.Add(float64(n))
	}
}

func (c *session) receive(client io.Writer, replica io.Reader) error {
	buf := make([]byte, bufferSize)
	for {
		n, err := replica.Read(buf)
		if n == 0 {
			return err
		}
		c.waiting.Store(nil)
		if _, err := client.Write(buf[:n]); err != nil {
			return err
		}
	}
}
