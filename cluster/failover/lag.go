package failover

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"murder/cluster/lead"
	"murder/cluster/service"
	"murder/fsm"
	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
)

const (
	roundEvery = 2 * time.Second
	roundLimit = 30 * time.Second
	// restFactor times its duration passes after a round, which bounds the load on both servers.
	restFactor = 5
	sweepEvery = 24 * time.Hour
	// activeWindow is for how long a user stays active after a round has taken them. A write follows the login that announces it.
	activeWindow = 2 * roundEvery
	// perRound is how many mailboxes a round takes from each of: active users, those known to be behind, and the sweep.
	perRound  = 1000
	maxQueued = 10_000
	// maxBehind bounds the memory for a replica that has fallen behind everywhere.
	maxBehind = 100_000
	// handoverAge is how old the previous leader's last poll may be for a new leader to use its lags.
	handoverAge = time.Minute
)

// Lag is how far a replica is behind, in the mailboxes that have been compared.
type Lag struct {
	Users    int       `json:"users"` // and shared mailboxes
	Messages int       `json:"messages"`
	Seconds  int       `json:"seconds"`           // the age of the oldest change that it lacks
	Measured time.Time `json:"measured,omitzero"` // when the backend last responded
	Complete bool      `json:"complete"`          // every mailbox has been compared at least once
	// Errors of the last round.
	BackendError string `json:"backend_error,omitempty"`
	ReplicaError string `json:"replica_error,omitempty"`
}

// known is false if the figures say nothing: zero counts only once every mailbox has been compared.
func (l Lag) known() bool { return !l.Measured.IsZero() && (l.Complete || l.Users > 0) }

func (l Lag) String() string {
	if !l.known() {
		return "behind by an unknown amount (not all mailboxes compared yet)"
	}
	text := "not known to be behind"
	if l.Users > 0 {
		text = fmt.Sprintf("behind by at least %d messages of %d users and %v", l.Messages, l.Users, time.Duration(l.Seconds)*time.Second)
	}
	if !l.Complete {
		text += " (not all mailboxes compared yet)"
	}
	return text
}

// position is how far a copy of a mailbox has come.
type position struct {
	lastUID uint32
	modSeq  uint64
}

func (p position) reached(other position) bool {
	return p.lastUID >= other.lastUID && p.modSeq >= other.modSeq
}

// gap is a mailbox that the replica is behind on.
type gap struct {
	since           time.Time
	first           position // the backend's at since
	latest, replica position
}

// gaps are the mailboxes that a replica is behind on.
type gaps map[mbox.Name]gap

// observe records the positions of one mailbox. The backend's was read first.
func (g gaps) observe(name mbox.Name, backend, replica position, now time.Time) {
	old, known := g[name]
	switch {
	case replica.reached(backend):
		delete(g, name)
	case known && !replica.reached(old.first):
		g[name] = gap{old.since, old.first, backend, replica}
	case known || len(g) < maxBehind: // under steady writes a replica is always behind, but by ever newer changes
		g[name] = gap{now, backend, backend, replica}
	}
}

func (g gaps) sum(now time.Time) (l Lag) {
	users := map[mbox.Name]bool{}
	for name, gap := range g {
		users[fsm.MoveRoot(name)] = true
		l.Messages += max(int(gap.latest.lastUID)-int(gap.replica.lastUID), 0)
		l.Seconds = max(l.Seconds, int(now.Sub(gap.since).Seconds()))
	}
	l.Users = len(users)
	return l
}

// orEarlier returns l, with the previous leader's figures if they are worse and the backend can no longer be compared.
func (l Lag) orEarlier(earlier Lag) Lag {
	if l.Complete || l.BackendError == "" || earlier.Users == 0 || l.known() && l.Messages >= earlier.Messages {
		return l
	}
	earlier.Complete, earlier.BackendError, earlier.ReplicaError = false, l.BackendError, l.ReplicaError
	return earlier
}

// poll is the leader's request for the active users. It carries the lags, so that they outlast the leader.
type poll struct {
	Window time.Duration `json:"window"`
	// Missed extends the window of nodes that have not responded to the last polls.
	Missed   map[string]time.Duration `json:"missed,omitempty"`
	Lags     map[mbox.Server]Lag      `json:"lags,omitempty"` // by replica
	received time.Time
}

func (s *Service) polled(p poll) []mbox.UserID {
	p.received = time.Now()
	s.lastPoll.Store(&p)
	if n := s.node.Load(); n != nil {
		return n.Active(time.Now().Add(-p.Window - p.Missed[s.host.ID]))
	}
	return nil
}

// monitor is the leader's measurement of all replicas in one term.
type monitor struct {
	mu       sync.Mutex
	watchers map[mbox.Server]*watcher // by backend
}

// watcher compares one backend with its replica.
type watcher struct {
	*Service
	backend, replica mbox.Server
	stop             context.CancelFunc

	// Owned by run.
	clients map[mbox.Server]*cyrusadmin.Client
	gaps    gaps
	cursor  mbox.Name // of the sweep
	swept   time.Time

	mu      sync.Mutex
	active  map[mbox.Name]bool // inboxes
	lag     Lag
	earlier Lag // the previous leader's, until this one has compared everything
}

func (s *Service) lead(ctx context.Context, _ *lead.Term) {
	if s.awaitAttached(ctx) != nil {
		return
	}
	m := &monitor{watchers: map[mbox.Server]*watcher{}}
	s.monitor.Store(m)
	defer s.monitor.Store(nil)
	var wg sync.WaitGroup
	defer wg.Wait()
	var earlier map[mbox.Server]Lag
	if p := s.lastPoll.Load(); p != nil && time.Since(p.received) < handoverAge {
		earlier = p.Lags
	}
	var missed map[string]time.Duration
	for gathered := time.Now(); sleep(ctx, roundEvery); earlier = nil {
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
				w := &watcher{Service: s, backend: b.ReplicaOf, replica: b.Name, stop: stop, earlier: earlier[b.Name],
					clients: map[mbox.Server]*cyrusadmin.Client{}, gaps: gaps{}, active: map[mbox.Name]bool{}}
				m.watchers[b.ReplicaOf] = w
				wg.Go(func() { w.run(ctx) })
			}
		}
		watchers := maps.Clone(m.watchers)
		m.mu.Unlock()
		began := time.Now()
		if len(watchers) > 0 { // the window grows with a delay of this loop, so that no user falls between two
			missed = s.queueActive(ctx, watchers, began.Sub(gathered), missed)
		}
		gathered = began
	}
}

// queueActive polls the nodes, and returns for how long each has not responded.
func (s *Service) queueActive(ctx context.Context, watchers map[mbox.Server]*watcher, elapsed time.Duration, missed map[string]time.Duration) map[string]time.Duration {
	p := poll{Window: elapsed + activeWindow, Missed: missed, Lags: map[mbox.Server]Lag{}}
	for _, w := range watchers {
		w.mu.Lock()
		lag := cmp.Or(w.lag.orEarlier(w.earlier), w.earlier) // the latter during its first round
		w.mu.Unlock()
		if lag.BackendError, lag.ReplicaError = "", ""; lag.Users > 0 {
			p.Lags[w.replica] = lag
		}
	}
	users, failed, _ := service.Gather[mbox.UserID](ctx, s.host, callActive, p) // the sweep finds what is missed
	missed = map[string]time.Duration{}
	for node := range failed {
		missed[node] = p.Missed[node] + elapsed
	}
	v, ns := s.host.State(), s.node.Load().Dialer().Namespace
	for _, user := range users {
		inbox, _ := v.Get(ns.Inbox(user))
		if w := watchers[inbox.Location.Server()]; w != nil {
			w.mu.Lock()
			if len(w.active) < maxQueued {
				w.active[inbox.Name] = true
			}
			w.mu.Unlock()
		}
	}
	return missed
}

// lagOf returns the last measurement of a backend's replica, nil if there is none.
func (m *monitor) lagOf(backend mbox.Server) *Lag {
	m.mu.Lock()
	w := m.watchers[backend]
	m.mu.Unlock()
	if w == nil {
		return nil
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.lag == (Lag{}) {
		return nil
	}
	return new(w.lag.orEarlier(w.earlier))
}

func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}

func (w *watcher) run(ctx context.Context) {
	defer func() {
		for _, c := range w.clients {
			c.Close()
		}
	}()
	for pause := time.Duration(0); sleep(ctx, pause); {
		began := time.Now()
		w.round(ctx)
		pause = min(max(roundEvery, restFactor*time.Since(began)), roundLimit)
	}
}

// round compares some mailboxes. Without the backend it still notices when the replica catches up.
func (w *watcher) round(ctx context.Context) {
	v := w.host.State()
	swept, next := w.sweep(v)
	active := w.takeActive(v)
	names := slices.Concat(active, swept)
	for name := range w.gaps {
		if names = append(names, name); len(names) >= 3*perRound {
			break
		}
	}
	slices.Sort(names)
	names = slices.Compact(names)
	atBackend, backendErr := w.positions(ctx, w.backend, names)
	now := time.Now()
	atReplica, replicaErr := w.positions(ctx, w.replica, names)
	for _, name := range names {
		old, known := w.gaps[name]
		at := atReplica[name]
		if replicaErr != nil {
			at = old.replica
		}
		switch latest, exists := atBackend[name]; {
		case replicaErr != nil && !known:
		case exists:
			w.gaps.observe(name, latest, at, now)
		case backendErr == nil: // deleted or moved away
			delete(w.gaps, name)
		case known:
			w.gaps.observe(name, old.latest, at, now)
		}
	}
	if backendErr == nil && replicaErr == nil && w.sweeping() {
		if w.cursor = next; next == "" {
			w.swept = now
		}
	}
	lag := w.gaps.sum(now)
	w.mu.Lock()
	defer w.mu.Unlock()
	if lag.Complete, lag.Measured = !w.swept.IsZero(), now; backendErr != nil {
		lag.Measured, lag.BackendError = w.lag.Measured, backendErr.Error()
		for _, name := range active { // they have not been compared
			if name.IsInbox() && len(w.active) < maxQueued {
				w.active[name] = true
			}
		}
	}
	if replicaErr != nil {
		lag.Measured, lag.ReplicaError = w.lag.Measured, replicaErr.Error()
		w.swept, w.cursor, lag.Complete = time.Time{}, "", false // changes have gone unobserved
	}
	if w.lag = lag; lag.Complete {
		w.earlier = Lag{}
	}
}

func (w *watcher) sweeping() bool { return time.Since(w.swept) > sweepEvery }

// sweep returns the next mailboxes of the daily pass, and where that continues: "" at the end.
func (w *watcher) sweep(v *fsm.View) (names []mbox.Name, next mbox.Name) {
	if !w.sweeping() {
		return nil, ""
	}
	v.Ascend(w.cursor, func(e mbox.Entry) bool {
		if len(names) == perRound {
			next = e.Name
		} else if e.State == mbox.Active && e.Location.Server() == w.backend && !v.InDeletedTree(e.Name) {
			names = append(names, e.Name)
		}
		return next == ""
	})
	return names, next
}

func (w *watcher) takeActive(v *fsm.View) (names []mbox.Name) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for inbox := range w.active {
		if len(names) >= perRound {
			break
		}
		delete(w.active, inbox)
		mbox.Subtree(v, inbox, func(e mbox.Entry) bool {
			names = append(names, e.Name)
			return len(names) < 2*perRound
		})
	}
	return names
}

func (w *watcher) positions(ctx context.Context, server mbox.Server, names []mbox.Name) (map[mbox.Name]position, error) {
	ctx, cancel := context.WithTimeout(ctx, roundLimit)
	defer cancel()
	c := w.clients[server]
	if c == nil {
		var err error
		if c, err = (dialer{w.Service}).Dial(ctx, server); err != nil {
			return nil, err
		}
		w.clients[server] = c
	}
	folders, err := c.States(ctx, names)
	if err != nil {
		c.Close()
		delete(w.clients, server)
		return nil, err
	}
	found := make(map[mbox.Name]position, len(folders))
	for _, f := range folders {
		found[f.Name] = position{f.LastUID, f.ModSeq}
	}
	return found, nil
}
