package lmtp

import (
	"slices"
	"sync"
	"time"

	"murder/internal/mbox"
)

// A delivery that waits for a replica occupies one of the MTA's few sessions. So a slow pair gets only some of them, and its
// further mail is deferred before it is stored. A pair that is merely busy gets all, because an MTA retries only after minutes.
//
// Cyrus replicates list mail user by user (sync_support.c, split_user_mailboxes), and later mail waits behind it. So
// transactions with many recipients take turns.

const (
	// A pair is slow if a delivery waits slowAfter for the replica, or slowWithList while list mail has its turn.
	slowAfter, slowWithList = time.Second, 3 * time.Second
	// recheckAfter lets a short delay end before mail is deferred.
	recheckAfter = 100 * time.Millisecond

	listRecipients = 10
	// maxTurn keeps one locked mailbox from stopping all list mail.
	maxTurn = 10 * time.Second
)

// admission decides which deliveries to one synchronous backend may begin.
type admission struct {
	turn chan struct{} // held by list mail

	mu        sync.Mutex
	admitted  int         // deliveries under way, including those that wait for their turn
	queued    int         // those that wait for their turn
	waiting   []time.Time // since when each delivery has waited for the replica, oldest first
	turnBegan time.Time   // zero while the turn is free
	turnEnded time.Time
	// The last wait counts for as long again, because one barrier can release all deliveries at once.
	lastWait  time.Duration
	lastEnded time.Time
	// lastBegan is that of the latest wait that has succeeded. An earlier one that goes on is slow because of its own user.
	lastBegan time.Time
}

// overloaded reports whether too many deliveries are under way for the replica's speed. It needs a.mu.
// A turn includes Cyrus's own delivery time, so its length and its queue count only against list mail.
func (a *admission) overloaded(now time.Time, limit int, list bool) bool {
	var delay time.Duration
	if now.Sub(a.lastEnded) < a.lastWait {
		delay = a.lastWait
	}
	if i := slices.IndexFunc(a.waiting, a.lastBegan.Before); i >= 0 {
		delay = max(delay, now.Sub(a.waiting[i]))
	}
	competing := a.admitted
	if !list {
		competing -= a.queued
	} else if !a.turnBegan.IsZero() {
		delay = max(delay, now.Sub(a.turnBegan))
	}

	tolerated := slowAfter
	if !a.turnBegan.IsZero() || now.Sub(a.turnEnded) < slowWithList {
		tolerated = slowWithList
	}
	if delay > 2*tolerated { // the MTA may divide its sessions among several frontends
		limit = (limit + 1) / 2
	}
	return delay > tolerated && competing > limit
}

func (a *admission) locked(do func()) {
	a.mu.Lock()
	defer a.mu.Unlock()
	do()
}

func (a *admission) enter() { a.locked(func() { a.admitted++ }) }
func (a *admission) leave() { a.locked(func() { a.admitted-- }) }

// leaveIfOverloaded is for a delivery that has entered. It reports whether that has left.
func (a *admission) leaveIfOverloaded(limit int, list bool) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	overloaded := a.overloaded(time.Now(), limit, list)
	if overloaded {
		a.admitted--
	}
	return overloaded
}

// beginWait times a wait for the replica. After one that fails, deliveries do not wait at all.
func (a *admission) beginWait() (end func(replicated bool)) {
	began := time.Now()
	a.locked(func() { a.waiting = append(a.waiting, began) })

	return func(replicated bool) {
		a.mu.Lock()
		defer a.mu.Unlock()
		i := slices.Index(a.waiting, began)
		a.waiting = slices.Delete(a.waiting, i, i+1)
		if began.Before(a.lastBegan) {
			return
		}

		a.lastWait, a.lastEnded = 0, time.Now()
		if replicated {
			a.lastWait, a.lastBegan = time.Since(began), began
		}
	}
}

// beginTurn is for the delivery that has filled a.turn.
func (a *admission) beginTurn() (end func()) {
	a.locked(func() { a.turnBegan = time.Now() })
	release := sync.OnceFunc(func() {
		a.locked(func() { a.turnBegan, a.turnEnded = time.Time{}, time.Now() })
		<-a.turn
	})
	expiry := time.AfterFunc(maxTurn, release)
	return func() { expiry.Stop(); release() }
}

// admit returns when a group may be sent to its backend, or nil if it must be deferred.
func (d *delivery) admit(a *admission, g *group) (leave func()) {
	if !d.cfg.Replication.Synchronous(g.server) {
		return func() {}
	}

	if a.enter(); d.sheds(a, g) {
		time.Sleep(recheckAfter)
		if a.enter(); d.sheds(a, g) {
			return nil
		}
	}
	if !g.isList() {
		return a.leave
	}
	return d.awaitTurn(a, g)
}

// sheds is leaveIfOverloaded, unless there is no other backend whose mail would gain from that.
func (d *delivery) sheds(a *admission, g *group) bool {
	return !d.cfg.OnlyBackend(g.server) && a.leaveIfOverloaded(d.cfg.Limits.BackendConns, g.isList())
}

func (d *delivery) awaitTurn(a *admission, g *group) (leave func()) {
	a.locked(func() { a.queued++ })
	defer a.locked(func() { a.queued-- })
	if len(a.turn) > 0 {
		g.releaseHold()
	}

	for d.ctx.Err() == nil {
		select {
		case a.turn <- struct{}{}:
			endTurn := a.beginTurn()
			return func() { endTurn(); a.leave() }
		case <-time.After(slowAfter):
		}

		g.releaseHold()
		if d.sheds(a, g) {
			return nil
		}
	}
	a.leave()
	return nil
}

func (g *group) isList() bool { return len(g.rcpts) >= listRecipients }

func (g *group) releaseHold() {
	if g.hold != nil {
		g.hold.release()
		g.hold = nil
	}
}

// rerouted reports whether a move has held or taken a recipient since the group was formed.
func (d *delivery) rerouted(g *group) bool {
	return slices.ContainsFunc(g.rcpts, func(rc *recipient) bool {
		route, _ := d.cfg.Resolver.Peek(rc.address, mbox.UserID(d.tx.poster))
		return route.Held || route.Status == Found && route.Server != g.server
	})
}
