package health

import (
	"cmp"
	"context"
	"maps"
	"math/rand/v2"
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
	backends map[mbox.Server]*watched
	own      *backend.Set  // of a coordinator that is no frontend
	paired   []mbox.Server // that own probes
	changed  []mbox.Server // to announce
}

// watched is one backend.
type watched struct {
	probes map[backend.Service]*probing
	states map[string]admin.BackendStatus // by service
	disk   diskReading
	// recorded is the outage of the latest event, "" for none. seen is the latest one observed, first at seenAt.
	recorded, seen string
	seenAt         time.Time
	reachedSince   time.Time // zero while it is not reached
	closed         bool      // for maintenance, during the recorded outage
}

// probing is the schedule of one service.
type probing struct {
	last    time.Time // when the latest probe began; zero makes one due
	ended   time.Time
	repeats int           // probes since the verdict changed
	running chan struct{} // closed when the probe ends; nil if none runs
	pace    float64       // shortens long intervals, so that frontends drift apart
}

func (w *watcher) of(server mbox.Server) *watched {
	if w.backends[server] == nil {
		w.backends[server] = &watched{probes: make(map[backend.Service]*probing)}
	}
	return w.backends[server]
}

// watch probes the backends without waiting for traffic, and records the changes.
func (m *Monitor) watch(ctx context.Context) {
	for n, tick := 0, time.Tick(watchEvery); ; n++ {
		if n%int(probeEvery/watchEvery) == 0 {
			m.watcher.roster.Store(m.currentRoster())
			m.watchPairs()
		}
		m.probeSilent()
		m.forgetUnlisted()
		m.inspectDue()
		m.watchSpools()
		m.ownView()
		m.watcher.mu.Lock()
		changed := m.watcher.changed
		m.watcher.changed = nil
		m.watcher.mu.Unlock()
		m.announce(changed)
		select {
		case <-tick:
		case <-ctx.Done():
			return
		}
	}
}

// probeSilent probes the services that have been silent for their interval, and those that are slow or down.
func (m *Monitor) probeSilent() {
	roster, off, frontend := m.watcher.roster.Load(), m.probesOff.Load(), m.cfg.Set() != nil
	m.startProbes(false, func(server mbox.Server, state backend.State, age time.Duration) bool {
		p := m.watcher.backends[server].probes[state.Service]
		every := roster.interval(server, state, p.repeats)
		if every > optionalEvery || every > probeEvery && state.Service.Essential() {
			every = time.Duration(float64(every) * p.pace)
		}

		switch {
		case p.last.IsZero():
			return true
		case state.Down():
		case state.Delay > 0:
			age = time.Since(p.ended)
		case off:
			return false
		case !frontend:
			every = max(every, witnessEvery)
		default:
			age = min(age, time.Since(state.HeardAt))
		}
		return age >= every-watchEvery/2
	})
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

// startProbes probes the services that are due, and returns a channel for each of them that is closed when its probe has
// ended. due runs with m.watcher.mu held. together means that all frontends do this now.
func (m *Monitor) startProbes(together bool, due func(server mbox.Server, state backend.State, age time.Duration) bool) (running []chan struct{}) {
	set, servers, served := m.targets()
	m.watcher.mu.Lock()
	defer m.watcher.mu.Unlock()
	for _, server := range servers {
		w, known := m.watcher.of(server), set.State(server)
		for _, state := range withServices(known, served) {
			p := w.probes[state.Service]
			if p == nil {
				// Whether a backend runs another service can be told only once IMAP or LMTP has a result.
				if len(known) == 0 && !state.Service.Essential() && slices.ContainsFunc(served, backend.Service.Essential) {
					continue
				}
				p = &probing{pace: 1 - rand.Float64()/4}
				w.probes[state.Service] = p
			}
			if !due(server, state, time.Since(p.last)) {
				continue
			}
			if p.running == nil {
				var delay time.Duration
				if together {
					delay = m.watcher.roster.Load().spread()
				}
				p.last, p.running = time.Now(), make(chan struct{})
				m.host.Go(func(ctx context.Context) { m.runProbe(ctx, set, server, state.Service, p, delay) })
			}
			running = append(running, p.running)
		}
	}
	return running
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

func (m *Monitor) runProbe(ctx context.Context, set *backend.Set, server mbox.Server, svc backend.Service, p *probing, delay time.Duration) {
	select {
	case <-time.After(delay):
		set.Probe(ctx, server, svc)
	case <-ctx.Done():
	}
	frontend := m.cfg.Set() == set
	m.watcher.mu.Lock()
	defer m.watcher.mu.Unlock()
	close(p.running)
	p.running, p.ended = nil, time.Now()
	p.repeats++
	if w := m.watcher.backends[server]; w != nil {
		w.contact(set.State(server))
		if frontend {
			m.observe(set, server)
		}
	}
}

// ping probes the services that have not been probed lately, of one backend or of all, and waits briefly for the results.
// Unless it is thorough, it leaves out the optional services that work: doctor, the console and failovers query often.
func (m *Monitor) ping(ctx context.Context, only mbox.Server, thorough bool) {
	fresh := min(max(time.Duration(m.watcher.roster.Load().frontends)*pingStep, pingMin), pingMax)
	running := m.startProbes(true, func(server mbox.Server, state backend.State, age time.Duration) bool {
		if server != cmp.Or(only, server) || age < fresh {
			return false
		}
		// A failover needs every service to be silent, so an old success must not hold it up.
		imapDown := m.watcher.backends[server].states[backend.IMAP.String()].State == admin.BackendDown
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
	for _, done := range running {
		select {
		case <-done:
		case <-ctx.Done():
		}
	}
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
