package backend

import (
	"errors"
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
	// verifyWait is how long a call delays connections. After a slow call without a verdict, verifiedFor is.
	verifyWait = 2 * time.Second
)

// verification is the last call of Config.Verify for a server.
type verification struct {
	mu                        sync.Mutex
	began, deadline           time.Time
	done                      chan struct{}
	running, futile, restored bool
}

// verify fails if a new connection's server was restored. Without a verdict the previous one stays, so that an outage of the
// coordinators stops no mail. A late verdict closes the connections that have passed.
func (c *Conn) verify() error {
	if c.set.cfg.Verify == nil || c.prober != nil {
		return nil
	}

	v := &c.srv.verification
	done, deadline := c.beginVerification()
	select {
	case <-done:
	case <-time.After(time.Until(deadline)):
	}

	v.mu.Lock()
	defer v.mu.Unlock()
	if v.restored {
		return ErrRestored
	}
	c.verified.Store(true)
	return nil
}

// beginVerification calls Config.Verify, unless a call is running or its result still holds.
func (c *Conn) beginVerification() (done <-chan struct{}, deadline time.Time) {
	v := &c.srv.verification
	v.mu.Lock()
	defer v.mu.Unlock()
	if age := time.Since(v.began); v.running || age < verifiedFor || age < witnessedFor && c.srv.hasWitness() {
		return v.done, v.deadline
	}

	v.running, v.done, v.began = true, make(chan struct{}), time.Now()
	if v.deadline = v.began.Add(verifyWait); v.futile {
		v.deadline = v.began.Add(verifiedFor)
	}
	go func() {
		err := c.set.cfg.Verify(c.srv.name)
		restored := errors.Is(err, ErrRestored)

		v.mu.Lock()
		defer v.mu.Unlock()
		decided := err == nil || restored
		v.running, v.futile = false, !decided && time.Since(v.began) > verifiedFor
		v.restored = restored || v.restored && !decided

		// The others are verified at their greeting. Ending them would count as failures of the server, and open the breaker.
		if restored {
			c.srv.open.disconnect(func(open *Conn) bool { return open.verified.Load() })
		}
		close(v.done)
	}()
	return v.done, v.deadline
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
