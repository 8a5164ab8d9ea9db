package relay

import (
	"context"
	"errors"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"murder/fsm"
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

	abandoned chan struct{} // closed when the replica has failed to store a file
	responded chan struct{} // gets a value when a command has its response

	began            time.Time
	backend, replica mbox.Server  // fixed before it is in Service.sessions; no replica if the backend is inactive
	endpoint         fsm.Endpoint // of the replica, likewise
	role             csync.Role   // likewise
	failures         *failures    // guarded by Service.mu
	dialogue         dialogue
	barrier          barrierReader
	batch            batch
	lookup           lookup
	guard            crashGuard
	uploads          pendingUploads
	transfer         *transfer
	mapIndex         uint64 // up to which mayHaveRenamed has read
	onlyPersonal     bool   // no shared mailbox has been named since awaitSharedRenames
	lookedUp         bool   // it has sent a GET since the last RESTART
	failing          sync.Once
	placed           *failure // the last that placeRefused has seen
	merging          string   // see followMerge

	subscriptions atomic.Pointer[savedSubscriptions] // during the removal of a user

	admitted atomic.Bool // its login is confirmed
	relaying atomic.Bool // it has a connection to the replica
	caches   atomic.Bool // it has sync_cache_db_path
	delayed  atomic.Bool // it has failed, and stays open to delay the next attempt
	worked   atomic.Bool // it is held, and has tried to replicate
	parked   atomic.Bool // it is held, and has given up
}

func newSession(s *Service, socket net.Conn) *session {
	c := &session{Service: s, socket: socket, began: time.Now(), done: make(chan struct{}), abandoned: make(chan struct{}),
		responded: make(chan struct{}, 1)}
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
	if c.dialogue.idle() || c.delayed.Load() {
		c.Cut()
	}
}

// relay copies bytes in both directions until either side closes or the session is cut.
func (c *session) relay(client *csync.Conn, replica *csync.Replica) {
	c.relaying.Store(true)
	open := c.metrics.connections.WithLabelValues(string(c.backend))
	open.Inc()
	defer open.Dec()
	// sync_server exits at the end of its input, so its EOF shows that it has applied its last command.
	context.AfterFunc(c.ctx, func() {
		half, ok := replica.Socket.(interface{ CloseWrite() error })
		if !ok || errors.Is(context.Cause(c.ctx), errSilent) || half.CloseWrite() != nil ||
			replica.Socket.SetDeadline(time.Now().Add(finishLimit)) != nil {
			abort(replica.Socket)
		}
	})

	c.transfer = c.newTransfer(replica)
	uploader := replica.NewUploader(c.transfer, c.transfer)
	commands := io.ReadWriter(client)
	if c.role.Kind == csync.RoleLane {
		commands = c.newOneAtATime(client)
	}

	sent := make(chan struct{})
	go func() {
		defer close(sent)
		err := c.send(commands, uploader)
		c.recordHangUp(replica)
		c.cut(err)
	}()
	c.cut(c.receive(client, replica))
	_, _ = io.Copy(io.Discard, replica) // until its EOF or the deadline
	abort(replica.Socket)
	<-sent
	c.restoreSubscriptions()
	reason := context.Cause(c.ctx)
	if label, ok := cutReasons[reason]; ok {
		c.metrics.cuts.WithLabelValues(label).Inc()
		c.host.Log.Warn("replication connection closed", "backend", c.backend, "replica", c.replica, "err", reason)
	}
}

func (c *session) send(client io.ReadWriter, replica io.Writer) error {
	buf := make([]byte, bufferSize)
	for {
		n, err := client.Read(buf)
		if n == 0 {
			return err
		}
		if err := c.checkLease(); err != nil {
			return err
		}
		if c.isAbandoned() {
			return c.refuseRest(client, buf[:n])
		}

		fresh := c.dialogue.idle()
		requests := c.dialogue.sent(buf[:n], time.Now())
		for _, r := range requests {
			if err := c.inspect(r); err != nil {
				return err
			}
		}
		// A barrier's command that arrives in pieces is forwarded. It changes nothing on the replica either.
		whole := fresh && len(requests) == 1
		barrier := whole && isBarrier(requests[0])
		keptQuota := whole && c.removesKeptQuota(requests[0])
		if err := c.checkLease(); err != nil { // inspect can outlast a failover
			return err
		}
		c.followUploads(buf[:n])

		if barrier || keptQuota {
			c.dialogue.answered()
			if barrier && c.barrier.rolling && !beginsBarrier(requests[0]) {
				c.awaitNextBarrier()
			}
			if _, err := io.WriteString(client, "OK success\r\n"); err != nil {
				return err
			}
			notify(c.responded)
			continue
		}

		if _, err := replica.Write(buf[:n]); err != nil {
			select {
			case <-c.abandoned:
				return c.refuseRest(client, nil)
			case <-c.ctx.Done(): // receive fails too, and may delay the backend
				return err
			}
		}
		c.transfer.forwarded(requests)
	}
}

// inspect takes a command before it is forwarded. An error ends the session.
func (c *session) inspect(r csync.Request) error {
	c.repairBefore(r)
	if err := c.preventDuplicateID(r); err != nil {
		return err
	}

	switch {
	case isBarrier(r) && c.isLane():
		if err := c.awaitSharedRenames(); err != nil {
			return err
		}
	case isBarrier(r):
		c.readBarrier(r)
	case r.Kind == "NOOP": // which sync_client sends when it has given up
		waited := c.backOff(c.dialogue.refused())
		if waited {
			return io.EOF // it exits, which frees what its logins have leaked
		}
	default:
		c.markers.add(r)
		c.detectCache(r)
		if r.Kind == "GET MAILBOXES" && isShared(c.admin.Namespace(), r.Mailbox) {
			c.onlyPersonal = false
		}
	}
	return c.checkSkipped(r)
}

func (c *session) receive(client io.Writer, replica *csync.Replica) error {
	var staged csync.Request
	buf := make([]byte, bufferSize)
	for {
		n, err := replica.Read(buf)
		if n == 0 {
			if f := c.dialogue.interrupted(); f != nil && c.ctx.Err() == nil {
				c.backOff(f)
			}
			return err
		}

		accepted, refused := c.dialogue.received(buf[:n], time.Now())
		complete := accepted.Kind != "" || refused.Kind != ""
		// An upload counts as repaired only with its mailbox. Of several, the first may succeed in each attempt.
		switch accepted.Kind {
		case "APPLY MESSAGE":
			staged, accepted = accepted, csync.Request{}
		case "APPLY MAILBOX":
			c.recordResult(staged, csync.Request{})
			staged = csync.Request{}
		}
		c.recordResult(accepted, refused)
		c.suspectRefused(refused)
		if removesUser(accepted) || removesUser(refused) {
			c.restoreSubscriptions()
		}
		c.lookup.received(buf[:n])

		if uploads(refused) && c.dialogue.refused().isMalformed() {
			return c.abandon(client, replica)
		}
		if _, err := client.Write(c.guard.filter(buf[:n], c.dialogue.idle())); err != nil {
			return err
		}
		if complete {
			notify(c.responded)
		}
	}
}

// abort closes a connection and discards what it has not sent. After a partition, the kernel would otherwise deliver an old
// command behind newer ones that took another route.
func abort(conn net.Conn) {
	if tcp, ok := conn.(interface{ SetLinger(int) error }); ok {
		_ = tcp.SetLinger(0) // fails only if it is closed already
	}
	conn.Close()
}
