package backend

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"sync"
	"time"
)

// ErrRestored means that a server has old data, whose rights and UIDs have not been repaired.
var ErrRestored = kindOf(ErrDown, "it was restored from a backup, and is not repaired yet; see murderctl doctor")

// A restore ends all connections, but a frontend that has none cannot notice. So the result of Config.Verify holds only briefly.
const (
	// verifiedFor is less than it takes to replace a server's files and start it.
	verifiedFor = 100 * time.Millisecond
	// witnessedFor applies while a verified connection is open. It is less than the reboot of a host, which closes none.
	witnessedFor = 3 * time.Second
	maxWitnesses = 4
	// verifyWait is how long a call delays connections while no coordinator responds.
	verifyWait = 2 * time.Second
	// acknowledgedWait applies once one does. After a restore it must log in again, and Cyrus may be slow. A connection with an
	// earlier deadline fails, which is safer than letting it in.
	acknowledgedWait = LoginLimit
)

// verification is the last call of Config.Verify for a server.
type verification struct {
	mu                sync.Mutex
	began             time.Time
	done              chan struct{}
	running, restored bool
	acknowledged      bool
	futile            bool // the last completed call was slow and had no verdict
}

// wait is how long the running call delays connections.
func (v *verification) wait() time.Duration {
	switch {
	case v.futile:
		return verifiedFor
	case v.acknowledged:
		return acknowledgedWait
	}
	return verifyWait
}

// verify fails if a new connection's server was restored. Without a verdict the previous one stays, so that an outage of the
// coordinators stops no mail. A late verdict closes the connections that have passed.
func (c *Conn) verify(ctx context.Context) error {
	if c.set.cfg.Verify == nil || c.prober != nil {
		return nil
	}
	if err := c.awaitVerdict(ctx, c.beginVerification()); err != nil {
		return err
	}

	v := &c.srv.verification
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.restored {
		return ErrRestored
	}
	c.verified.Store(true)
	return nil
}

// awaitVerdict returns nil when the call is done or overdue. It polls, because the wait can grow, and neither Close nor a
// new deadline sends a signal.
func (c *Conn) awaitVerdict(ctx context.Context, done <-chan struct{}) error {
	v := &c.srv.verification
	for !c.closed.Load() {
		v.mu.Lock()
		left := v.wait() - time.Since(v.began)
		v.mu.Unlock()
		if left <= 0 {
			return nil
		}
		if t := c.deadline.Load(); t != nil && !t.IsZero() && !time.Now().Before(*t) {
			return os.ErrDeadlineExceeded
		}

		select {
		case <-done:
			return nil
		case <-ctx.Done():
			return fmt.Errorf("%w: %w", ErrUnreachable, ctx.Err())
		case <-time.After(min(left, verifiedFor)):
		}
	}
	return net.ErrClosed
}

// noteDeadline makes the read deadline apply to awaitVerdict.
func (c *Conn) noteDeadline(t time.Time) {
	if c.set.cfg.Verify != nil && !c.verified.Load() {
		c.deadline.Store(new(t))
	}
}

// beginVerification calls Config.Verify, unless a call is running or its result still holds.
func (c *Conn) beginVerification() <-chan struct{} {
	v := &c.srv.verification
	v.mu.Lock()
	defer v.mu.Unlock()
	if age := time.Since(v.began); v.running || age < verifiedFor || age < witnessedFor && c.srv.hasWitness() {
		return v.done
	}

	// A call is also futile if the server itself fails, and that is when a restore may follow.
	v.futile = v.futile && !c.srv.failedSince(v.began)
	v.running, v.acknowledged, v.done, v.began = true, false, make(chan struct{}), time.Now()
	go c.srv.runVerification(c.set, v.done)
	return v.done
}

func (srv *server) runVerification(s *Set, done chan struct{}) {
	v := &srv.verification
	err := s.cfg.Verify(srv.name, func() {
		v.mu.Lock()
		defer v.mu.Unlock()
		v.acknowledged = v.acknowledged || v.done == done
	})
	restored := errors.Is(err, ErrRestored)

	v.mu.Lock()
	defer v.mu.Unlock()
	decided := err == nil || restored
	v.running, v.futile = false, !decided && time.Since(v.began) >= verifyWait
	v.restored = restored || v.restored && !decided

	// The others are verified at their greeting. Ending them would count as failures of the server, and open the breaker.
	if restored {
		srv.open.disconnect(func(open *Conn) bool { return open.verified.Load() })
	}
	close(done)
}

// failedSince looks only at the services that every backend has.
func (srv *server) failedSince(t time.Time) bool {
	return srv.breakers[IMAP].status().LastAt.After(t) || srv.breakers[LMTP].status().LastAt.After(t)
}

// hasWitness reports whether a verified connection is known to be open. Unread data may be its end.
func (srv *server) hasWitness() bool {
	srv.open.mu.Lock()
	defer srv.open.mu.Unlock()

	tried := 0
	for c := range srv.open.all {
		if ended, unread := c.peerState(); c.verified.Load() && !ended && !unread {
			return true
		}
		if tried++; tried == maxWitnesses {
			break
		}
	}
	return false
}
