package health

import (
	"context"
	"slices"
	"time"

	"murder/cluster/admin"
	"murder/cluster/peer/identity"
	"murder/cluster/service"
	"murder/fsm"
	"murder/internal/backend"
	"murder/internal/mbox"
)

// callContact returns a node's Contact, if it has tried that server.
var callContact = service.Method[mbox.Server, []Contact]{Name: "backend-contact", Access: service.Coordinators, NotToAgents: true}

// noticeLimit is how long after a backend's last byte a node's probes have failed. Silence before that does not count: the node
// may have been paused, or may not have probed.
const noticeLimit = witnessEvery + 3*time.Second

// Contact says whether one node reaches a backend. A backend that refuses the login or is misconfigured is reached.
type Contact struct {
	Node    string        `json:"node"`
	Role    identity.Role `json:"role"`
	Reached bool          `json:"reached"`
	// For is how long that has been so, by the node's monotonic clock. If the backend is not reached, all of its services
	// have failed, and no byte has arrived from it on any connection for this long.
	For   time.Duration `json:"for"`
	Cause string        `json:"cause,omitempty"`
}

// Contacts returns, on a coordinator, the contact of every node that has tried a backend, and the nodes that did not respond.
// The absent ones are among those without being queried. Frontends probe all backends that are not fenced. Coordinators with
// move.authname probe replicas and their backends.
func (m *Monitor) Contacts(ctx context.Context, server mbox.Server, absent ...string) (contacts []Contact, silent []string) {
	ctx, cancel := context.WithTimeout(ctx, 3*service.CallTimeout)
	defer cancel()

	nodes := slices.Collect(m.host.State().Nodes)
	asked := slices.DeleteFunc(slices.Clone(nodes), func(n fsm.Node) bool { return slices.Contains(absent, n.ID) })
	responded := make(map[string]bool)
	for _, r := range callContact.Collect(ctx, m.host, asked, server) {
		contacts, responded[r.Node.ID] = append(contacts, r.Out...), r.Err == nil
	}

	for _, n := range nodes {
		if !responded[n.ID] {
			silent = append(silent, n.ID)
		}
	}
	return contacts, silent
}

func (m *Monitor) ownContact(ctx context.Context, _ identity.Member, server mbox.Server) ([]Contact, error) {
	m.ping(ctx, server, false)
	set, servers, _ := m.targets()
	if !slices.Contains(servers, server) {
		return nil, nil
	}
	m.watcher.mu.Lock()
	defer m.watcher.mu.Unlock()
	c, tried := m.watcher.of(server).contact(set.State(server))
	if !tried {
		return nil, nil
	}
	c.Node, c.Role = m.host.ID, m.host.Role
	return []Contact{c}, nil
}

// contact derives the contact from the states of a backend's services.
func (w *watched) contact(states []backend.State) (c Contact, tried bool) {
	var silentSince time.Time
	for _, s := range states {
		switch {
		case s.Absent, !s.Down() && s.HeardAt.IsZero(): // its first attempt has no result yet
			continue
		case s.Down() && admin.FilesAdvice(s.LastError) != "": // this node's own fault is no reason for a failover
			continue
		case !s.Down():
			c.Reached = true
		case c.Cause == "":
			c.Cause = s.LastError
		}

		failedAt := s.DownSince
		if !s.HeardAt.IsZero() {
			failedAt = failedAt.Add(-noticeLimit)
		}
		silentSince, tried = slices.MaxFunc([]time.Time{silentSince, failedAt, s.HeardAt}, time.Time.Compare), true
	}
	if !c.Reached {
		w.reachedSince, c.For = time.Time{}, time.Since(silentSince)
		return c, tried
	}
	if w.reachedSince.IsZero() {
		w.reachedSince = time.Now()
	}
	return Contact{Reached: true, For: time.Since(w.reachedSince)}, true
}

// countPairs tells the leader, through the heartbeats, how many servers of pairs this coordinator reaches.
func (m *Monitor) countPairs() {
	set, probed, _ := m.targets()
	v, count := m.host.State(), new(pairCount)

	m.watcher.mu.Lock()
	defer m.watcher.mu.Unlock()
	for _, server := range probed {
		if pair := v.Pair(server); pair.State != fsm.PairActive && pair.State != fsm.PairReplica {
			continue
		}
		switch c, tried := m.watcher.of(server).contact(set.State(server)); {
		case c.Reached:
			count.reached++
		case tried:
			count.unreached = append(count.unreached, server)
		}
	}
	m.pairCount.Store(count)
}

type pairCount struct {
	reached   uint64
	unreached []mbox.Server
}

// watchPairs has a coordinator that is no frontend probe the backends that can fail over, and their replicas.
func (m *Monitor) watchPairs() {
	if m.cfg.Set() != nil || len(m.cfg.Administered()) == 0 {
		return
	}
	var paired []mbox.Server
	settings := make(map[mbox.Server]backend.Settings)
	for primary, replica := range m.host.State().Replicas {
		for _, server := range []mbox.Server{replica, primary} {
			if s, err := m.cfg.AdminSettings(server); err == nil && !s.Fenced && !slices.Contains(paired, server) {
				s.Password = "" // a probe does not log in
				paired, settings[server] = append(paired, server), s
			}
		}
	}
	m.watcher.mu.Lock()
	defer m.watcher.mu.Unlock()
	m.watcher.own.Update(backend.Settings{Fenced: true}, settings)
	for _, server := range m.watcher.paired {
		if !slices.Contains(paired, server) {
			m.watcher.own.Forget(server, 0)
			delete(m.watcher.backends, server)
		}
	}
	m.watcher.paired = paired
}
