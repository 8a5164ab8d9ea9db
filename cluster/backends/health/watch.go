package health

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"murder/cluster/admin"
	"murder/internal/backend"
	"murder/internal/mbox"
)

const (
	watchEvery = 500 * time.Millisecond
	// pingWait is how long an operator's query waits for its probes. A backend that takes longer shows in a later one.
	pingWait = 300 * time.Millisecond
	// A query repeats no probe that is younger than pingStep for each frontend, within these bounds.
	pingStep, pingMin, pingMax = 250 * time.Millisecond, time.Second, 30 * time.Second
	// unlistedIdle is how long the state of a server that is in no list outlives the last attempt to connect.
	unlistedIdle = 3 * time.Second
)

// watcher probes the backends, and remembers what it has seen.
type watcher struct {
	roster atomic.Pointer[roster]

	mu       sync.Mutex
	probes   Probe[endpoint, serviceFacts, repeats]
	backends map[mbox.Server]*watched
	own      *backend.Set  // of a coordinator that is no frontend
	paired   []mbox.Server // that own probes
	changed  []mbox.Server // to announce
}

// watched is one backend.
type watched struct {
	states map[string]admin.BackendStatus // by service
	disk   diskReading
	// recorded is the outage of the latest event, "" for none. seen is the latest one observed, first at seenAt.
	recorded, seen string
	seenAt         time.Time
	reachedSince   time.Time // zero while it is not reached
	closed         bool      // for maintenance, during the recorded outage
}

// repeats counts the probes of a service since its verdict changed.
type repeats = int

// serviceFacts decide when a service is probed.
type serviceFacts struct {
	backend.State
	set      *backend.Set
	roster   *roster
	frontend bool
	off      bool // see StopRoutineProbes
}

func (w *watcher) of(server mbox.Server) *watched {
	if w.backends[server] == nil {
		w.backends[server] = new(watched)
	}
	return w.backends[server]
}

func (m *Monitor) registerServiceProbes() {
	m.watcher.probes = Probe[endpoint, serviceFacts, repeats]{Every: watchEvery, Jitter: 0.25, Lock: &m.watcher.mu,
		Targets: m.probedServices, Due: serviceDue, Run: m.probeService}
	m.watcher.probes.Register(m)
}

// recordChanges observes the backends without waiting for a query, and notifies the other nodes.
func (m *Monitor) recordChanges() {
	m.ownView()
	m.watcher.mu.Lock()
	changed := m.watcher.changed
	m.watcher.changed = nil
	m.watcher.mu.Unlock()
	m.announce(changed)
}

// serviceDue chooses the services that have been silent for their interval, and those that are slow or down.
func serviceDue(at endpoint, f serviceFacts, p *Slot[repeats]) bool {
	age, every := time.Since(p.Began), f.roster.interval(at.server, f.State, p.State)
	if every > optionalEvery || every > probeEvery && at.service.Essential() {
		every = p.Shorten(every)
	}

	switch {
	case p.Began.IsZero():
		return true
	case f.Down():
	case f.Delay > 0:
		age = time.Since(p.Ended)
	case f.off:
		return false
	case !f.frontend:
		every = max(every, witnessEvery)
	default:
		age = min(age, time.Since(f.HeardAt))
	}
	return age >= every-watchEvery/2
}

// targets returns what this node probes.
func (m *Monitor) targets() (set *backend.Set, servers []mbox.Server, served []backend.Service) {
	if set := m.cfg.Set(); set != nil {
		return set, m.unfenced(m.cfg.InUse()), m.cfg.Services()
	}
	m.watcher.mu.Lock()
	defer m.watcher.mu.Unlock()
	return m.watcher.own, m.watcher.paired, []backend.Service{backend.IMAP}
}

func (m *Monitor) probedServices() map[endpoint]serviceFacts {
	set, servers, served := m.targets()
	roster, frontend, off := m.watcher.roster.Load(), m.cfg.Set() != nil, m.probesOff.Load()

	m.watcher.mu.Lock()
	defer m.watcher.mu.Unlock()
	all := make(map[endpoint]serviceFacts, len(servers)*len(served))
	for _, server := range servers {
		m.watcher.of(server) // probeService ignores a backend without an entry, as one that has been forgotten
		known := set.State(server)
		for _, state := range withServices(known, served) {
			// Whether a backend runs another service can be told only once IMAP or LMTP has a result.
			if len(known) > 0 || state.Service.Essential() || !slices.ContainsFunc(served, backend.Service.Essential) {
				all[endpoint{server, state.Service}] = serviceFacts{state, set, roster, frontend, off}
			}
		}
	}
	return all
}

// withServices adds an empty state for each of the services that has none.
func withServices(states []backend.State, served []backend.Service) []backend.State {
	for _, svc := range served {
		if !slices.ContainsFunc(states, func(s backend.State) bool { return s.Service == svc }) {
			states = append(slices.Clip(states), backend.State{Service: svc})
		}
	}
	return states
}

func (m *Monitor) probeService(ctx context.Context, at endpoint, f serviceFacts, p *Slot[repeats]) {
	f.set.Probe(ctx, at.server, at.service)

	frontend := m.cfg.Set() == f.set
	m.watcher.mu.Lock()
	defer m.watcher.mu.Unlock()
	p.State++
	if w := m.watcher.backends[at.server]; w != nil {
		w.contact(f.set.State(at.server))
		if frontend {
			m.observe(f.set, at.server)
		}
	}
}

// ping probes the services that have not been probed lately, of one backend or of all, and waits briefly for the results.
// Unless it is thorough, it leaves out the optional services that work: doctor, the console and failovers query often.
func (m *Monitor) ping(ctx context.Context, only mbox.Server, thorough bool) {
	fresh := min(max(time.Duration(m.watcher.roster.Load().frontends)*pingStep, pingMin), pingMax)
	running := m.watcher.probes.round(true, func(at endpoint, state serviceFacts, p *Slot[repeats]) bool {
		age := time.Since(p.Began)
		if at.server != cmp.Or(only, at.server) || age < fresh {
			return false
		}
		// A failover needs every service to be silent, so an old success must not hold it up.
		imapDown := m.watcher.of(at.server).states[backend.IMAP.String()].State == admin.BackendDown
		switch {
		case state.Down(), imapDown && only != "" && !state.Absent:
			return true
		case state.Delay > 0: // the result would come too late
			return false
		case thorough:
			return !state.Absent || age >= pingMax
		}
		return state.Service.Essential() && time.Since(state.HeardAt) >= fresh
	})
	ctx, cancel := context.WithTimeout(ctx, pingWait)
	defer cancel()
	running.await(ctx)
}

// forgetUnlisted drops what is known about servers that have no record, no registration and no configuration, so that
// they leave the metrics.
func (m *Monitor) forgetUnlisted() {
	set := m.cfg.Set()
	if set == nil {
		return
	}
	listed := m.cfg.Listed()
	m.watcher.mu.Lock()
	defer m.watcher.mu.Unlock()
	for _, server := range slices.AppendSeq(set.Used(), maps.Keys(m.watcher.backends)) {
		if _, is := slices.BinarySearch(listed, server); !is && set.Forget(server, unlistedIdle) {
			delete(m.watcher.backends, server)
		}
	}
}
