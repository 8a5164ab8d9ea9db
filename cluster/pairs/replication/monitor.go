// Package replication observes how far each backend's replica is behind.
//
// The leader measures that in two ways. Markers (rounds.go, marker.go) show how much of its sync log Cyrus has processed. A
// comparison of the mailboxes (compare.go) finds what is not in that log. The result is stored as a Point, which a failover reads.
package replication

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"murder/cluster/backends"
	"murder/cluster/consensus/lead"
	"murder/cluster/pairs/relay"
	"murder/cluster/pairs/supervisor"
	"murder/cluster/service"
	"murder/fsm"
	"murder/internal/mbox"
	"murder/internal/sleep"
)

const (
	roundEvery = 2 * time.Second
	// idleEvery is the time between the markers of a pair without changes. It must stay well below the lag that an automatic
	// failover accepts, because an idle backend looks the same as one whose sync_client has just hung.
	idleEvery   = 3 * roundEvery
	storeEvery  = 10 * time.Second
	reportEvery = roundEvery / 8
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
	Pairs    *supervisor.Supervisor
	// Ping makes a call that agents of every release serve.
	Ping func(context.Context, fsm.Node) error
}

// Monitor measures all replicas while its node leads.
type Monitor struct {
	host     *service.Host
	cfg      Config
	admin    backends.Admin
	watchers supervisor.Worker[watcher]
	urgent   chan struct{} // the points should be stored now
}

// Register adds the monitor to a node that is being opened.
func (m *Monitor) Register(h *service.Host, cfg Config) {
	m.host, m.cfg, m.admin, m.urgent = h, cfg, cfg.Backends.Admin(backends.ReachFenced), make(chan struct{}, 1)
	h.Register(service.Service{Name: "replication-lag", Lead: m.storePoints, Describe: m.describe})
	h.Register(service.Service{Name: "replication-names", Lead: m.watchNames})

	m.watchers.Needed = func(_ *fsm.View, roles supervisor.Roles) bool { return roles.Replica != "" }
	m.watchers.Start, m.watchers.Forget = m.watch, func(f *supervisor.Facts) { f.Lag = nil }
	m.watchers.Register(cfg.Pairs)
}

// watcher measures one backend's replica.
type watcher struct {
	*Monitor
	backend, replica mbox.Server
	report           func(func(*supervisor.Facts))
	pace             pace
	hurry            chan struct{} // ends the pause between two rounds of the first sweep
	spoolBack        atomic.Bool   // since the last comparison began; it may have been restored from a backup
	shared           atomic.Pointer[sharedSweep]

	mu      sync.Mutex
	point   Point     // what is stored
	marked  time.Time // the point of the last markers, whatever the comparison says; at first, when the watcher began
	skipped time.Time // the last round that needed no markers
	found   comparison
	lag     supervisor.Lag // only its errors, its route and Restored

	// When the backend last failed to respond, and when the last Complete that left nothing out made its final read there.
	failed, completed time.Time

	files     fileCheck
	closure   closure
	progress  progress
	graceFrom time.Time // see measuringGrace
}

func (m *Monitor) watch(a *supervisor.Assignment) *watcher {
	backend, replica := a.Backend, a.Replica
	point, now := Last(m.host.State(), backend, replica), m.host.Now()
	reversed := Last(m.host.State(), replica, backend) // a server that rejoins may have lost files long ago, in its outage
	point.Settled = cmp.Or(point.Settled, reversed.Settled, cmp.Or(point.Time, now).Add(-settleTime))
	point.Unchecked = point.Unchecked || now.Sub(point.Seen) > MaxUnobserved // long enough for a reboot
	w := &watcher{Monitor: m, backend: backend, replica: replica, report: a.Report,
		point: point, marked: now, graceFrom: now, progress: newProgress(point, now), closure: closure{point.Closed, point.Seen}}
	w.pace.namesChanged = make(chan struct{}, 1)
	w.hurry = make(chan struct{}, 1)

	a.Go(w.sendMarkers, w.compare, w.watchUnmeasured, w.watchProgress, w.watchSpools, w.watchFiles, w.keepReporting)
	return w
}

func (m *Monitor) storePoints(ctx context.Context, _ *lead.Term) {
	for tick := time.Tick(storeEvery); ; {
		select {
		case <-tick:
		case <-m.urgent:
		case <-ctx.Done():
			return
		}
		err := Store(ctx, m.host, func(backend, replica mbox.Server) (Point, bool) {
			w := m.watchers.Of(backend)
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
	w := m.watchers.Of(backend)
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

// unlockAndReport ends a change of the watcher's state. Reporting under the lock keeps the results in order.
func (w *watcher) unlockAndReport() {
	defer w.mu.Unlock()
	lag := w.measurement()
	w.report(func(f *supervisor.Facts) { f.Lag = lag })
}

// keepReporting covers what changes with time alone, such as the end of a grace period.
func (w *watcher) keepReporting(ctx context.Context) {
	for sleep.For(ctx, reportEvery) {
		w.mu.Lock()
		w.unlockAndReport()
	}
}

// measurement is nil until the servers have been tried. The caller holds the lock.
func (w *watcher) measurement() *supervisor.Lag {
	l, since := w.lag, w.point.Time
	if w.point.Seen.IsZero() && l == (supervisor.Lag{}) {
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
	l.Measuring = !w.point.Diverged && w.host.Now().Sub(w.graceFrom) < measuringGrace
	w.judgeProgress(&l)
	return &l
}

// paused reports whether the backend is fenced. Its point then stays as it is: the failover depends on it.
func (w *watcher) paused() bool { return w.host.State().Fenced(w.backend) }

// storeSoon has the point stored without waiting for the next tick.
func (w *watcher) storeSoon() { signal(w.urgent) }
