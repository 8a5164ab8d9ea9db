// Package replication observes how far each backend's replica is behind.
//
// The leader measures that in two ways (monitor.go). Markers (marker.go) show how much of its sync log Cyrus has processed. A
// comparison of the mailboxes (compare.go) finds what is not in that log. The result is stored as a Point, which a failover reads.
package replication

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"murder/cluster/backends"
	"murder/cluster/backends/health"
	"murder/cluster/consensus/lead"
	"murder/cluster/pairs/relay"
	"murder/cluster/service"
	"murder/fsm"
	"murder/internal/mbox"
	"murder/internal/sleep"
)

const (
	roundEvery = 2 * time.Second
	// idleEvery is the time between the markers of a pair without changes. It must stay well below the lag that an automatic
	// failover accepts, because an idle backend looks the same as one whose sync_client has just hung.
	idleEvery  = 3 * roundEvery
	storeEvery = 10 * time.Second
	// stalledAfter is how long a marker may take before the mailboxes are compared to find out what is missing.
	stalledAfter = 5 * time.Second
	// unmeasuredAfter is when it is a problem that only other nodes reach a backend.
	unmeasuredAfter = 20 * time.Second
	// MaxUnobserved is how long before an outage a stored Point.Seen can be.
	MaxUnobserved = 30 * time.Second
)

// Config connects a Monitor to its node.
type Config struct {
	Backends *backends.Registry
	Relay    *relay.Service
	// Ping is the name of a call without arguments that agents of every release serve.
	Ping string
	// LeaderLag returns the result of Monitor.Lag on the leader.
	LeaderLag func(context.Context, mbox.Server) *Lag
}

// Monitor measures all replicas while its node leads.
type Monitor struct {
	host  *service.Host
	cfg   Config
	admin backends.Admin
	term  atomic.Pointer[term] // nil unless this node leads
}

// Register adds the monitor to a node that is being opened.
func (m *Monitor) Register(h *service.Host, cfg Config) {
	m.host, m.cfg, m.admin = h, cfg, cfg.Backends.Admin(backends.ReachFenced)
	h.Register(service.Service{Name: "replication-lag", Lead: m.lead, Describe: m.describe})
}

// Leads reports whether this node is the one that measures.
func (m *Monitor) Leads() bool { return m.term.Load() != nil }

// term holds the measurements of one leader.
type term struct {
	mu       sync.Mutex
	watchers map[mbox.Server]*watcher // by backend
	urgent   chan struct{}            // a point should be stored now
}

// watcher measures one backend's replica.
type watcher struct {
	*Monitor
	backend, replica mbox.Server
	endpoint         fsm.Endpoint // of the replica
	stop             context.CancelFunc
	urgent           chan<- struct{}
	pace             pace
	hurry            chan struct{} // ends the pause between two rounds of the first sweep
	spoolBack        atomic.Bool   // since the last comparison began; it may have been restored from a backup

	mu      sync.Mutex
	point   Point     // what is stored
	marked  time.Time // the point of the last markers, whatever the comparison says; at first, when the watcher began
	skipped time.Time // the last round that needed no markers
	found   comparison
	lag     Lag // only its errors, its route and Restored

	files     fileCheck
	closure   closure
	progress  progress
	graceFrom time.Time // see measuringGrace
}

func (m *Monitor) lead(ctx context.Context, _ *lead.Term) {
	t := &term{watchers: map[mbox.Server]*watcher{}, urgent: make(chan struct{}, 1)}
	m.term.Store(t)
	defer m.term.Store(nil)
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { m.storePoints(ctx, t) })
	wg.Go(func() { m.watchNames(ctx, t) })
	for sleep.For(ctx, roundEvery/4) {
		v := m.host.State()
		t.mu.Lock()
		for backend, w := range t.watchers {
			if v.Pair(w.replica).Primary() != backend || v.Endpoint(w.replica) != w.endpoint {
				w.stop()
				delete(t.watchers, backend)
			}
		}
		for backend, replica := range v.Replicas {
			if t.watchers[backend] == nil {
				t.watchers[backend] = m.watch(ctx, &wg, t, backend, replica)
			}
		}
		t.mu.Unlock()
	}
}

func (m *Monitor) watch(ctx context.Context, wg *sync.WaitGroup, t *term, backend, replica mbox.Server) *watcher {
	ctx, stop := context.WithCancel(ctx)
	point, now := Last(m.host.State(), backend, replica), m.host.Now()
	point.Settled = cmp.Or(point.Settled, cmp.Or(point.Time, now).Add(-settleTime))
	point.Unchecked = point.Unchecked || now.Sub(point.Seen) > MaxUnobserved // long enough for a reboot
	w := &watcher{Monitor: m, backend: backend, replica: replica, stop: stop, urgent: t.urgent, endpoint: m.host.State().Endpoint(replica),
		point: point, marked: now, graceFrom: now, progress: newProgress(point, now), closure: closure{point.Closed, point.Seen}}
	w.pace.namesChanged = make(chan struct{}, 1)
	w.hurry = make(chan struct{}, 1)

	for _, task := range []func(context.Context){w.sendMarkers, w.compare, w.watchUnmeasured, w.watchProgress, w.watchSpools, w.watchFiles} {
		wg.Go(func() { task(ctx) })
	}
	return w
}

func (m *Monitor) storePoints(ctx context.Context, t *term) {
	for tick := time.Tick(storeEvery); ; {
		select {
		case <-tick:
		case <-t.urgent:
		case <-ctx.Done():
			return
		}
		err := Store(ctx, m.host, func(backend, replica mbox.Server) (Point, bool) {
			w := t.watcher(backend)
			if w == nil || w.replica != replica {
				return Point{}, false
			}
			return w.pointToStore(), true
		})
		if err != nil && ctx.Err() == nil {
			m.host.Log.Info("cannot store how far the replicas have come", "err", err)
		}
	}
}

// AwaitStored waits until Last has the leader's present measurement of a backend. An older point can hide that the replica
// was restored.
func (m *Monitor) AwaitStored(ctx context.Context, backend mbox.Server) error {
	errUnstored := errors.New("the leader cannot store how far its replica has come")
	w := m.watcherOf(backend)
	if w == nil {
		return errUnstored
	}

	ctx, cancel := context.WithTimeout(ctx, storeEvery)
	defer cancel()
	for {
		changed := m.host.Changed()
		if Last(m.host.State(), backend, w.replica).Time.UnixMilli() == w.pointToStore().Time.UnixMilli() {
			return nil
		}
		w.storeSoon()
		select {
		case <-changed:
		case <-ctx.Done():
			return errUnstored
		}
	}
}

// watcherOf returns nil unless this node leads and measures the backend.
func (m *Monitor) watcherOf(backend mbox.Server) *watcher {
	if t := m.term.Load(); t != nil {
		return t.watcher(backend)
	}
	return nil
}

func (t *term) watcher(backend mbox.Server) *watcher {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.watchers[backend]
}

// Lag returns the last measurement of a backend's replica. It is nil if there is none, and on all nodes but the leader.
func (m *Monitor) Lag(backend mbox.Server) *Lag {
	w := m.watcherOf(backend)
	if w == nil {
		return nil
	}
	return w.measurement()
}

func (w *watcher) measurement() *Lag {
	w.mu.Lock()
	defer w.mu.Unlock()
	l, since := w.lag, w.point.Time
	if w.point.Seen.IsZero() && l == (Lag{}) {
		return nil
	}
	if since.IsZero() {
		if since = w.marked; !w.found.oldest.IsZero() && w.found.oldest.Before(since) {
			since = w.found.oldest
		}
	}
	l.Reached, l.Measured, l.Users, l.Messages = w.point.Time, w.point.Seen, w.point.Users, w.point.Messages
	l.Complete, l.Diverged, l.Ahead, l.Stale = w.found.complete, w.found.diverged, w.found.ahead, w.found.stale
	l.Reused, l.Unchecked = w.found.reused, w.unchecked()
	if w.point.Diverged && l.Diverged.Count == 0 { // the comparison may not have come to them yet
		l.Reached = time.Time{}
	}
	l.Seconds = secondsBetween(since, l.Measured)
	l.measuring = !w.point.Diverged && w.host.Now().Sub(w.graceFrom) < measuringGrace
	w.judgeProgress(&l)
	return &l
}

// paused reports whether the backend is fenced. Its point then stays as it is: the failover depends on it.
func (w *watcher) paused() bool { return w.host.State().Fenced(w.backend) }

// storeSoon has the point stored without waiting for the next tick.
func (w *watcher) storeSoon() { signal(w.urgent) }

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
	defer w.mu.Unlock()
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
	settled := w.lag.responds() && !w.lag.Restored && w.point.Time.Equal(w.marked) && w.found.users == 0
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
			w.lag.reachedBy = ""
		} else if unobserved > unmeasuredAfter {
			w.lag.reachedBy = contacts[i].Node
		}
		if i >= 0 && unobserved > MaxUnobserved {
			w.point.Seen = now
			w.storeSoon()
		}
		w.mu.Unlock()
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
	defer w.mu.Unlock()
	w.lag.ReplicaError = ""
}

// responded records which of the servers has responded.
func (w *watcher) responded(err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	failure, failed := errors.AsType[*serverError](err)
	before := w.lag
	switch {
	case err != nil && !failed && !errors.Is(err, relay.ErrRestored):
		return
	case failed && failure.Server == w.backend:
		w.lag.BackendError, w.point.Interrupted = failure.Err.Error(), true
		w.spoolBack.Store(true)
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
	if !before.responds() && w.lag.responds() {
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
	defer w.mu.Unlock()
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
