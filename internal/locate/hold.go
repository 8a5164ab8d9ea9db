package locate

import (
	"context"
	"fmt"
	"slices"
	"time"

	"murder/internal/mbox"
	"murder/internal/sleep"
)

// A move holds a user's mailboxes while it switches them to the target. Lookups then wait, so that nothing new starts at
// the source, and Evict ends the sessions that are there already.
//
// A delivery or a single command that is under way needs no eviction. Cyrus either completes it before the transfer or
// refuses it, and a protocol looks the mailbox up again before it believes a refusal.
//
// A switchover holds all mailboxes of a backend in the same way. The old server keeps its copies and refuses nothing, so the
// frontend also drains its connections there, and a protocol checks OffLimits before it uses a new one.

// How long a lookup waits for a hold to end.
const (
	SessionWait  = 15 * time.Second
	DeliveryWait = 30 * time.Second
)

const (
	// holdPoll is the interval at which waiters read the local map. Holds are too rare and short to subscribe to changes.
	holdPoll = 10 * time.Millisecond
	// evictGrace is how long a session may take to finish its command and leave. An idle session needs a few round trips, which
	// can wait for the backend's disk.
	evictGrace = 3 * time.Second
)

// Held reports whether a move or a switchover keeps clients away from a mailbox.
func Held(v mbox.View, name mbox.Name) (held bool) {
	if m, ok := v.(moveView); ok {
		_, held = m.MoveState(name)
	}
	return held
}

// InMove reports whether a mailbox is in a move that has not ended, even one that still waits for its turn.
func InMove(v mbox.View, name mbox.Name) (open bool) {
	if m, ok := v.(moveView); ok {
		open, _ = m.MoveState(name)
	}
	return open
}

// OffLimits reports whether a server must get no work for users now, because a switchover has begun since the lookup.
func OffLimits(v mbox.View, server mbox.Server) bool {
	s, ok := v.(switchoverView)
	return ok && s.OffLimits(server)
}

// Active returns the server that does the work of one that the configuration names: after a switchover, its former replica.
func Active(v mbox.View, server mbox.Server) mbox.Server {
	if p, ok := v.(pairView); ok {
		return p.Active(server)
	}
	return server
}

// ErrFenced is the Err of a mailbox on a fenced backend. It wraps mbox.ErrUnavailable.
var ErrFenced error = fencedError{}

type fencedError struct{}

func (fencedError) Error() string { return "the mailbox's backend is fenced" }
func (fencedError) Unwrap() error { return mbox.ErrUnavailable }

// IsFenced reports whether a failover has taken a server out of service.
func IsFenced(v mbox.View, server mbox.Server) bool {
	f, ok := v.(fenceView)
	return ok && f.Fenced(server)
}

// AwaitRelease waits up to limit for the hold on a mailbox to end, and reports whether it has.
func (l Locator) AwaitRelease(ctx context.Context, name mbox.Name, limit time.Duration) bool {
	for deadline := time.Now().Add(limit); Held(l.Directory.View(), name); {
		if !l.keepWaiting(ctx, deadline) {
			return false
		}
	}
	return true
}

// keepWaiting pauses before the next look at the map. It returns false if the wait must end.
func (l Locator) keepWaiting(ctx context.Context, deadline time.Time) bool {
	return time.Now().Before(deadline) && (l.GiveUp == nil || !l.GiveUp()) && sleep.For(ctx, holdPoll)
}

// Occupant is a session that has a held mailbox open.
type Occupant struct {
	Leave func()      // ends it if that can be done cleanly now; called repeatedly, and must not block
	Cut   func()      // disconnects it, whatever it is doing
	Gone  func() bool // its client gets nothing more from the backend
}

// Occupants lists a server's sessions whose mailbox is held. A session that opens a mailbox later must check Held itself,
// after it has become visible to this function.
type Occupants func(held func(mbox.Name) bool) []Occupant

// Evict ends sessions and waits until they are gone. Those that are still busy after evictGrace are disconnected.
func Evict(ctx context.Context, list []Occupant) error {
	for began, cut := time.Now(), false; ; {
		if list = slices.DeleteFunc(list, func(o Occupant) bool { return o.Gone() }); len(list) == 0 {
			return nil
		}
		overdue := time.Since(began) >= evictGrace
		for _, o := range list {
			if !overdue {
				o.Leave()
			} else if !cut {
				o.Cut()
			}
		}
		if cut = overdue; !sleep.For(ctx, holdPoll) {
			return fmt.Errorf("%d sessions have not ended: %w", len(list), ctx.Err())
		}
	}
}
