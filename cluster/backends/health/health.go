// Package health gives each service of each backend one verdict: up, slow, failing, down or misconfigured. It learns from
// this node's real traffic, which internal/backend records, and probes the services that are silent.
package health

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"

	"murder/cluster/admin"
	"murder/cluster/peer/identity"
	"murder/cluster/service"
	"murder/internal/backend"
	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
)

// CallStatus returns a frontend's verdict on each service.
var CallStatus = service.Method[Query, []admin.BackendStatus]{Name: "process-backends", Access: service.Relayed, NotToAgents: true}

// Query is the request of CallStatus. Older nodes ignore the fields that they do not know.
type Query struct {
	Ping    bool `json:"ping,omitempty"`
	NoDisks bool `json:"no_disks,omitempty"`
	Alone   bool `json:"alone,omitempty"`   // no other node is queried
	Routine bool `json:"routine,omitempty"` // see admin.Routine
	// Disks, without Ping, are backends whose disk space is to be read.
	Disks []mbox.Server `json:"disks,omitempty"`
}

// Config is what the Monitor needs of the registry. The functions follow reloads.
type Config struct {
	// Set returns the frontend's connections, or nil unless this node is serving as a frontend.
	Set func() *backend.Set
	// Services are those that the frontend serves.
	Services func() []backend.Service
	// InUse are the backends that a frontend may have to connect to. Listed adds the other registered ones. Both are sorted,
	// and include fenced backends.
	InUse, Listed func() []mbox.Server
	// AdminSettings returns how this node reaches a backend as its administrator, or an error if it cannot.
	AdminSettings func(mbox.Server) (backend.Settings, error)
	// DialAdmin logs in as that administrator.
	DialAdmin func(context.Context, mbox.Server) (*cyrusadmin.Client, error)
	// Administered are the backends for which this node has an administrator's login.
	Administered func() []mbox.Server
}

// Monitor is one node's knowledge of the backends' health. It is safe for concurrent use.
type Monitor struct {
	host      *service.Host
	cfg       Config
	probesOff atomic.Bool
	pairCount atomic.Pointer[pairCount]
	tasks     []task

	watcher     watcher
	inspections inspections
	spools      spools
}

// New registers the health service.
func New(h *service.Host, cfg Config) *Monitor {
	m := &Monitor{host: h, cfg: cfg}
	m.watcher.roster.Store(newRoster(h.ID, nil))
	m.watcher.backends = make(map[mbox.Server]*watched)
	m.watcher.own = backend.New(backend.Config{})

	h.Register(service.Service{
		Name: "health",
		Calls: []service.Call{
			CallStatus.Handle(m.status),
			callRecheck.Handle(m.recheck),
			callContact.Handle(m.ownContact),
		},
		Run:      m.runSchedule,
		Findings: m.findings,
		Metrics:  collector{m},
	})

	m.tasks = append(m.tasks, task{probeEvery, func() { m.watcher.roster.Store(m.currentRoster()) }}, task{probeEvery, m.watchPairs})
	if h.Role == identity.Coordinator {
		m.pairCount.Store(new(pairCount))
		m.tasks = append(m.tasks, task{probeEvery, m.countPairs})
		h.PairsReached = func() (uint64, []mbox.Server) { c := m.pairCount.Load(); return c.reached, c.unreached }
	}
	m.registerServiceProbes()
	m.registerInspections()
	m.registerSpools()
	m.tasks = append(m.tasks, task{watchEvery, m.forgetUnlisted}, task{watchEvery, m.recordChanges})
	return m
}

// StopRoutineProbes has a service probed only at first, on request, and while it is slow or down.
func (m *Monitor) StopRoutineProbes() { m.probesOff.Store(true) }

// Reloaded has the certificates inspected again, because this node may now trust others.
func (m *Monitor) Reloaded() { m.inspections.repeat("") }

func (m *Monitor) unfenced(servers []mbox.Server) []mbox.Server {
	return slices.DeleteFunc(servers, m.host.State().Fenced)
}

func (m *Monitor) status(ctx context.Context, _ identity.Member, q Query) ([]admin.BackendStatus, error) {
	var extras sync.WaitGroup
	thorough := q.Ping && !q.NoDisks && !q.Routine
	if q.Ping && !q.NoDisks || len(q.Disks) > 0 && !m.probesOff.Load() {
		extras.Go(func() { m.readDisks(ctx, q) })
	}
	if thorough {
		extras.Go(func() {
			limited, cancel := context.WithTimeout(ctx, inspectWait)
			defer cancel()
			m.InspectCertificates(limited, "")
		})
	}
	if q.Ping && m.cfg.Set() != nil {
		m.ping(ctx, "", thorough)
	}
	extras.Wait()
	var list []admin.BackendStatus
	for _, b := range m.ownView() {
		settings := m.cfg.Set().Settings(mbox.Server(b.Server))
		for _, s := range b.Services {
			if i := slices.IndexFunc(services, func(svc backend.Service) bool { return svc.String() == s.Service }); i >= 0 {
				s.Port = settings.Port(services[i])
			}
			list = append(list, s)
		}
	}
	return list, nil
}
