package health

import (
	"context"
	"hash/fnv"
	"math/rand/v2"
	"slices"
	"time"

	"murder/cluster/peer/identity"
	"murder/cluster/service"
	"murder/fsm"
	"murder/internal/backend"
	"murder/internal/mbox"
)

// Each service of each backend has one frontend as its lookout, which probes it while it is silent and notifies the others
// of a change. Those probe less often the more they are, so a backend's load does not grow with their number. No node
// has to agree on who the lookout is: two cost a few probes, and none delays the news.

var callRecheck = service.Method[[]mbox.Server, service.None]{Name: "backend-recheck", Access: service.Relayed, NotToAgents: true}

const (
	probeEvery = 2 * time.Second
	// crowdStep is what each frontend adds to the interval of those that are not the lookout.
	crowdStep = 500 * time.Millisecond
	// The optional services are probed less often, because each probe costs a process (Cyrus: timsieved/timsieved.c,
	// service_main) or a log line (imap/pop3d.c, popd_reset).
	optionalEvery = 45 * time.Second
	optionalStep  = 25 * time.Second
	// witnessEvery is for coordinators, whose probes only confirm an outage before a failover.
	witnessEvery = 5 * time.Second
	// absentEvery is for services that a backend does not seem to run.
	absentEvery = 5 * time.Minute
	// A service that is down is probed twice as often, and at least every retryMax.
	retryMax = 5 * time.Second
	// Probes that all frontends start together are spread out, because Cyrus's listen queue has only 32 places.
	spreadStep = 15 * time.Millisecond
	spreadMax  = 3 * time.Second
)

var services = []backend.Service{backend.IMAP, backend.LMTP, backend.POP3, backend.Sieve, backend.NNTP, backend.HTTP}

// roster has the frontends that can be lookouts. It does not change.
type roster struct {
	self      string
	frontends int
	byService map[backend.Service][]string
}

func newRoster(self string, nodes []fsm.Node) *roster {
	r := &roster{self: self, byService: make(map[backend.Service][]string)}
	var plain []string
	for _, n := range nodes {
		if n.Role == fsm.RoleAgent {
			continue
		}
		serves := n.Role == fsm.RoleFrontend
		if serves {
			plain = append(plain, n.ID)
		}
		for _, svc := range services {
			if svc != backend.HTTP && n.Services[svc.String()] != "" { // "http" is the admin API's address
				r.byService[svc], serves = append(r.byService[svc], n.ID), true
			}
		}
		if serves {
			r.frontends++
		}
	}
	for _, svc := range services {
		if len(r.byService[svc]) == 0 { // unix sockets and TLS ports are not advertised
			r.byService[svc] = plain
		}
	}
	return r
}

// currentRoster leaves out the nodes that are drained or gone.
func (m *Monitor) currentRoster() *roster {
	var nodes []fsm.Node
	for n := range m.host.State().Nodes {
		if n.State != fsm.NodeDraining && !m.host.Gone(n.ID) {
			nodes = append(nodes, n)
		}
	}
	return newRoster(m.host.ID, nodes)
}

func (r *roster) lookout(server mbox.Server, svc backend.Service) bool {
	candidates := r.byService[svc]
	if len(candidates) == 0 {
		return true
	}
	h := fnv.New32a()
	h.Write([]byte(server))
	return candidates[h.Sum32()%uint32(len(candidates))] == r.self
}

// interval is how long a service may be silent before this node probes it. repeats counts the probes since its verdict
// changed.
func (r *roster) interval(server mbox.Server, state backend.State, repeats int) time.Duration {
	lookout, essential := r.lookout(server, state.Service), state.Service.Essential()
	crowd := r.frontends
	if lookout {
		crowd = 0
	}
	often := max(probeEvery, time.Duration(crowd)*crowdStep)
	seldom := max(optionalEvery, time.Duration(crowd)*optionalStep)
	backoff := often / 2 << min(repeats, 6)

	switch {
	case state.Absent:
		return absentEvery
	case state.Down() && essential:
		return min(often/2, retryMax)
	case state.Down():
		return min(backoff, retryMax)
	case essential && (lookout || state.Delay == 0):
		return often
	case state.Delay > 0: // each probe of a slow service delays a client
		return min(backoff, seldom)
	}
	return seldom
}

// spread is how long this node delays a probe that all frontends start together.
func (r *roster) spread() time.Duration {
	return rand.N(1 + min(time.Duration(r.frontends)*spreadStep, spreadMax))
}

// Lookout is a frontend's part in watching a backend's IMAP service.
type Lookout struct {
	Self      bool          // it watches for all
	Spread    time.Duration // by which it should delay what all frontends do together
	Frontends int
}

// Lookout returns this frontend's part.
func (m *Monitor) Lookout(server mbox.Server) Lookout {
	roster := m.watcher.roster.Load()
	return Lookout{Self: roster.lookout(server, backend.IMAP), Spread: roster.spread(), Frontends: roster.frontends}
}

// announce has all nodes probe backends whose state has changed. Those that miss it find out at their own pace.
func (m *Monitor) announce(changed []mbox.Server) {
	if len(changed) == 0 {
		return
	}
	m.host.Go(func(ctx context.Context) { callRecheck.AskAll(ctx, m.host, changed) })
}

// recheck probes the backends of an announcement. A name that this node does not use is ignored.
func (m *Monitor) recheck(_ context.Context, _ identity.Member, changed []mbox.Server) (service.None, error) {
	m.watcher.probes.round(true, func(at endpoint, _ serviceFacts, p *Slot[repeats]) bool {
		return time.Since(p.Began) >= watchEvery && slices.Contains(changed, at.server)
	})
	return nil, nil
}
