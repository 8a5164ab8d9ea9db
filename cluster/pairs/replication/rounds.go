package replication

import (
	"context"
	"errors"
	"slices"
	"time"

	"murder/cluster/backends/health"
	"murder/cluster/pairs/relay"
	"murder/internal/sleep"
)

// This file has the rounds of markers, which also show whether both servers respond.

func (w *watcher) sendMarkers(ctx context.Context) {
	pair := &Pair{Host: w.host, Admin: w.admin, Backend: w.backend, Replica: w.replica, repeats: true}
	defer pair.Close()
	pair.Waiting = func() {
		if w.paused() {
			w.storeSoon()
		}
		w.recordRestored(pair.restored)
		w.responded(nil)
	}
	for prompt := false; ctx.Err() == nil; prompt = w.pace.await(ctx) {
		if w.paused() {
			w.storeSoon()
			continue
		}
		if !prompt && w.skipRound() {
			w.responded(pair.ping(ctx))
			continue
		}

		point, err := pair.Sync(ctx)
		w.recordRestored(pair.restored)
		w.responded(err)
		if err == nil {
			w.arrived(w.beforeLostReuse(ctx, point), pair.Route(ctx))
		} else {
			w.recheckReplica(ctx)
		}
	}
}

// skipRound reports whether this round needs no markers. Its time then counts toward the lag, but not as a delay.
func (w *watcher) skipRound() bool {
	w.mu.Lock()
	defer w.unlockAndReport()
	now := w.host.Now()
	if w.needsMarkers(now) {
		return false
	}
	w.skipped, w.progress.awaited = now, now
	return true
}

// needsMarkers decides by what the relays see, which includes mail that bypasses the frontends. The caller holds the lock.
func (w *watcher) needsMarkers(now time.Time) bool {
	seen := w.progress.seen
	settled := w.lag.Responds() && !w.lag.Restored && w.point.Time.Equal(w.marked) && w.found.users == 0
	// An idle sync_client reconnects only when it has something to send (sync_client.c, do_daemon_work).
	connected := !seen.Partial && seen.Refusal == "" && (seen.Sessions > 0 || !w.point.Relayed)
	return !settled || !connected || seen.Busy || now.Sub(w.marked) >= idleEvery
}

// watchUnmeasured lets the lag grow while the leader cannot write markers on a backend that is running: it still takes mail.
// A contact is reported after unmeasuredAfter, and counts after MaxUnobserved. The queries before that make each node probe,
// so none reports a dead backend as reached.
func (w *watcher) watchUnmeasured(ctx context.Context) {
	for sleep.For(ctx, roundEvery) {
		w.mu.Lock()
		unmeasured := w.lag.BackendError != "" && !w.point.Seen.IsZero()
		w.mu.Unlock()
		var contacts []health.Contact
		if unmeasured && !w.paused() {
			contacts, _ = w.cfg.Backends.Health.Contacts(ctx, w.backend)
		}
		i := slices.IndexFunc(contacts, func(c health.Contact) bool { return c.Reached })
		w.mu.Lock()
		now := w.host.Now()
		unobserved := now.Sub(w.point.Seen)
		if i < 0 {
			w.lag.ReachedBy = ""
		} else if unobserved > unmeasuredAfter {
			w.lag.ReachedBy = contacts[i].Node
		}
		if i >= 0 && unobserved > MaxUnobserved {
			w.point.Seen = now
			w.storeSoon()
		}
		w.unlockAndReport()
	}
}

// recheckReplica ends a replica's outage while its backend is down. No markers reach it then, and its state decides about a failover.
func (w *watcher) recheckReplica(ctx context.Context) {
	w.mu.Lock()
	both := w.lag.BackendError != "" && w.lag.ReplicaError != ""
	w.mu.Unlock()
	if !both {
		return
	}
	c, err := w.admin.Dial(ctx, w.replica)
	if err != nil {
		return
	}
	c.Close()
	w.mu.Lock()
	defer w.unlockAndReport()
	w.lag.ReplicaError = ""
}

// responded records which of the servers has responded.
func (w *watcher) responded(err error) {
	w.mu.Lock()
	defer w.unlockAndReport()
	failure, failed := errors.AsType[*serverError](err)
	before := w.lag
	switch {
	case err != nil && !failed && !errors.Is(err, relay.ErrRestored):
		return
	case failed && failure.Server == w.backend:
		w.lag.BackendError, w.point.Interrupted = failure.Err.Error(), true
		w.spoolBack.Store(true)
		w.found.hasAllNames, w.failed = false, time.Now()
	case failed:
		w.lag.BackendError, w.lag.ReplicaError = "", failure.Err.Error()
	default:
		w.lag.BackendError, w.lag.ReplicaError = "", ""
	}
	if failed {
		w.suspectRestart()
	}
	if w.lag.BackendError == "" && !w.paused() {
		w.point.Seen = w.host.Now()
	}
	if !before.Responds() && w.lag.Responds() {
		w.graceFrom = w.host.Now()
	}
	if before.BackendError == "" && w.lag.BackendError != "" || before.ReplicaError == "" && w.lag.ReplicaError != "" {
		w.storeSoon()
	}
}

// arrived advances the point, unless the comparison contradicts the markers. They cover only what was logged, so the first point
// needs a full comparison.
func (w *watcher) arrived(p Point, route string) {
	w.mu.Lock()
	defer w.unlockAndReport()
	if w.paused() {
		return
	}
	before := w.point
	w.marked, w.progress.awaited = p.Time, p.Seen
	if route != "" {
		w.lag.Route, w.point.Relayed = route, route == RouteRelay
	}
	if w.found.verified || !before.Time.IsZero() && !before.Diverged {
		w.point.Index, w.point.Time = p.Index, p.Time
	}
	w.settle()
	if before.Relayed != w.point.Relayed || w.point.Time.Sub(before.Time) > storeEvery { // the first point, or one after an outage
		w.storeSoon()
	}
}

func (w *watcher) stalled() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	now := w.host.Now()
	return min(now.Sub(w.marked), now.Sub(w.skipped)) > stalledAfter
}
