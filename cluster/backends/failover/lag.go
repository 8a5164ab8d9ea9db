package failover

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"murder/cluster/admin"
	"murder/cluster/backends/health"
	"murder/cluster/backends/marker"
	"murder/cluster/lead"
	"murder/internal/mbox"
)

// The leader measures each replica in two ways. Markers (this file) show how far Cyrus has worked off its sync log. A comparison
// of the mailboxes (lag_compare.go) finds what is not in that log.

const (
	roundEvery = 2 * time.Second
	storeEvery = 10 * time.Second
	// stalledAfter is how long a marker may take before the mailboxes are compared to find out what is missing.
	stalledAfter = 5 * time.Second
	// unmeasuredAfter is when it is a problem that only other nodes reach a backend.
	unmeasuredAfter = 20 * time.Second
)

// Lag is how far a replica is behind.
type Lag struct {
	// Seconds is the time from Reached to Measured. Without Reached, it is the age of the oldest change known to be missing.
	Seconds  int       `json:"seconds"`
	Reached  time.Time `json:"reached,omitzero"`  // the replica has everything from before this time
	Measured time.Time `json:"measured,omitzero"` // when the backend last responded
	Route    string    `json:"route,omitempty"`   // relay or direct

	// What the replica lacks in the mailboxes that have been compared.
	Users    int  `json:"users"` // and shared mailboxes
	Messages int  `json:"messages"`
	Complete bool `json:"complete"` // every mailbox has been compared at least once
	// Diverged counts the mailboxes that still differ although the sync log has been worked off. Seconds is then no upper bound.
	Diverged Names `json:"diverged,omitzero"`
	// Ahead are mailboxes with mail that only the replica has. Stale are its copies of mailboxes that are on another backend.
	Ahead Names `json:"ahead,omitzero"`
	Stale Names `json:"stale,omitzero"`
	// Reused are the users and shared mailboxes in which the replica still has an earlier mailbox under a reused name,
	// and its deleted mailboxes whose unique IDs the backend uses.
	Reused Names `json:"reused,omitzero"`

	// Errors of the last round.
	BackendError string `json:"backend_error,omitempty"`
	ReplicaError string `json:"replica_error,omitempty"`
	RelayError   string `json:"relay_error,omitempty"`

	// Stopped says why nothing is replicated although both servers respond.
	Stopped string `json:"stopped,omitempty"`

	remedy    string // for Stopped
	stuck     bool   // Stopped is about a change that the replica refuses
	agentless bool   // Cyrus connects to the relays itself
	reachedBy string // see watchUnmeasured
}

// Names is a number of mailboxes, with the first few.
type Names struct {
	Count int    `json:"count"`
	First string `json:"first"`
}

// known reports whether Seconds is an upper bound.
func (l Lag) known() bool { return !l.Reached.IsZero() && l.Diverged.Count == 0 }

func (l Lag) String() string {
	text := "behind by an unknown amount"
	if l.known() {
		text = fmt.Sprintf("at most %v behind", time.Duration(l.Seconds)*time.Second)
	}
	if l.Users > 0 {
		text += fmt.Sprintf(", lacking at least %d messages of %d users", l.Messages, l.Users)
	}
	if l.Ahead.Count > 0 {
		text += ", and ahead in " + admin.Count(l.Ahead.Count, "mailbox")
	}
	return text
}

// monitor is the leader's measurement of all replicas in one term.
type monitor struct {
	mu       sync.Mutex
	watchers map[mbox.Server]*watcher // by backend
	urgent   chan struct{}            // a point should be stored now
}

// watcher measures one backend's replica.
type watcher struct {
	*Service
	backend, replica mbox.Server
	stop             context.CancelFunc
	urgent           chan<- struct{}

	mu     sync.Mutex
	point  marker.Point // what is stored
	marked time.Time    // the point of the last markers, whatever the comparison says; at first, when the watcher began
	found  comparison
	lag    Lag // only its errors and its route

	progress progress
}

func (s *Service) lead(ctx context.Context, _ *lead.Term) {
	m := &monitor{watchers: map[mbox.Server]*watcher{}, urgent: make(chan struct{}, 1)}
	s.monitor.Store(m)
	defer s.monitor.Store(nil)
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { s.storePoints(ctx, m) })
	for sleep(ctx, roundEvery/4) {
		v := s.host.State()
		m.mu.Lock()
		for backend, w := range m.watchers {
			if recordOf(v, w.replica).ReplicaOf != backend {
				w.stop()
				delete(m.watchers, backend)
			}
		}
		for b := range v.RegisteredBackends {
			if b.ReplicaOf != "" && m.watchers[b.ReplicaOf] == nil {
				ctx, stop := context.WithCancel(ctx)
				w := &watcher{Service: s, backend: b.ReplicaOf, replica: b.Name, stop: stop, urgent: m.urgent,
					point: marker.Last(v, b.ReplicaOf, b.Name), marked: s.host.Now()}
				w.progress = newProgress(w.point, w.marked)
				m.watchers[b.ReplicaOf] = w
				wg.Go(func() { w.sendMarkers(ctx) })
				wg.Go(func() { w.compare(ctx) })
				wg.Go(func() { w.watchUnmeasured(ctx) })
				wg.Go(func() { w.watchProgress(ctx) })
			}
		}
		m.mu.Unlock()
	}
}

func (s *Service) storePoints(ctx context.Context, m *monitor) {
	for tick := time.Tick(storeEvery); ; {
		select {
		case <-tick:
		case <-m.urgent:
		case <-ctx.Done():
			return
		}
		err := marker.Store(ctx, s.host, func(backend, replica mbox.Server) (marker.Point, bool) {
			w := m.watcher(backend)
			if w == nil || w.replica != replica {
				return marker.Point{}, false
			}
			w.mu.Lock()
			defer w.mu.Unlock()
			return w.point, true
		})
		if err != nil && ctx.Err() == nil {
			s.host.Log.Info("cannot store how far the replicas have come", "err", err)
		}
	}
}

func (m *monitor) watcher(backend mbox.Server) *watcher {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.watchers[backend]
}

// lagOf returns the last measurement of a backend's replica, nil if there is none.
func (m *monitor) lagOf(backend mbox.Server) *Lag {
	w := m.watcher(backend)
	if w == nil {
		return nil
	}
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
	l.Reused = w.found.reused
	if w.point.Diverged && l.Diverged.Count == 0 { // the comparison may not have come to them yet
		l.Reached = time.Time{}
	}
	if l.Measured.After(since) {
		l.Seconds = int((l.Measured.Sub(since) + time.Second - 1) / time.Second)
	}
	w.judgeProgress(&l)
	return &l
}

func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}

// paused reports whether the backend is fenced. Its point then stays as it is: the failover depends on it.
func (w *watcher) paused() bool { return w.host.State().Fenced(w.backend) }

// storeSoon has the point stored without waiting for the next tick.
func (w *watcher) storeSoon() {
	select {
	case w.urgent <- struct{}{}:
	default:
	}
}

func (w *watcher) sendMarkers(ctx context.Context) {
	pair := &marker.Pair{Host: w.host, Admin: w.admin, Backend: w.backend, Replica: w.replica}
	defer pair.Close()
	pair.Waiting = func() {
		if w.paused() {
			w.storeSoon()
		}
		w.responded(nil)
	}
	for pause := time.Duration(0); sleep(ctx, pause); pause = roundEvery {
		if w.paused() {
			w.storeSoon()
			continue
		}
		point, err := pair.Sync(ctx)
		if w.responded(err); err == nil {
			w.arrived(w.beforeLostReuse(ctx, point), pair.Route(ctx))
		} else {
			w.recheckReplica(ctx)
		}
	}
}

// watchUnmeasured lets the lag grow while the leader cannot write markers on a backend that is running: it still takes mail.
// A contact is reported after unmeasuredAfter, and counts after maxUnobserved. The queries before that make each node probe,
// so none reports a dead backend as reached.
func (w *watcher) watchUnmeasured(ctx context.Context) {
	for sleep(ctx, roundEvery) {
		w.mu.Lock()
		unmeasured := w.lag.BackendError != "" && !w.point.Seen.IsZero()
		w.mu.Unlock()
		var contacts []health.Contact
		if unmeasured && !w.paused() {
			contacts, _, _ = w.cfg.Backends.Health.Contacts(ctx, w.backend) // the next round tries again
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
		if i >= 0 && unobserved > maxUnobserved {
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
	failure, failed := errors.AsType[*marker.ServerError](err)
	before := w.lag
	switch {
	case err != nil && !failed:
		return
	case failed && failure.Server == w.backend:
		w.lag.BackendError = failure.Err.Error()
	case failed:
		w.lag.BackendError, w.lag.ReplicaError = "", failure.Err.Error()
	default:
		w.lag.BackendError, w.lag.ReplicaError = "", ""
	}
	if w.lag.BackendError == "" && !w.paused() {
		w.point.Seen = w.host.Now()
	}
	if before.BackendError == "" && w.lag.BackendError != "" || before.ReplicaError == "" && w.lag.ReplicaError != "" {
		w.storeSoon()
	}
}

// arrived advances the point, unless the comparison contradicts the markers. They cover only what was logged, so the first point
// needs a full comparison.
func (w *watcher) arrived(p marker.Point, route string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.paused() {
		return
	}
	before := w.point
	w.marked, w.progress.awaited = p.Time, p.Seen
	if route != "" {
		w.lag.Route, w.point.Relayed = route, route == marker.RouteRelay
	}
	if w.found.verified || !before.Time.IsZero() && !before.Diverged {
		w.point.Index, w.point.Time = p.Index, p.Time
	}
	if before.Relayed != w.point.Relayed || w.point.Time.Sub(before.Time) > storeEvery { // the first point, or one after an outage
		w.storeSoon()
	}
}

func (w *watcher) stalled() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.host.Now().Sub(w.marked) > stalledAfter
}
