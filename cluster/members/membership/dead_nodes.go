package membership

import (
	"context"
	"time"

	"github.com/hashicorp/raft"

	"murder/cluster/consensus/lead"
	"murder/fsm"
)

// A node that is gone stays a member until an operator removes it, unless Rules.CleanupDeadServers says
// otherwise: a cluster that shrinks by itself, because a switch was down for a while, is worth less than one
// that waits. What is wanted there is replacement, so
//
//   - a coordinator must have been silent for a day, a learner for an hour, in which one node led all the
//     time: each leader counts from its own beginning;
//   - a voter goes only when as many voters as are configured are alive without it, and more than are needed
//     then. If a coordinator stands by and keeps up, it is made a voter first;
//   - of the nodes that were drained or stopped cleanly, only frontends go (inMaintenance);
//   - one goes at a time, and none while any voter but those has fallen silent lately.
const (
	DeadCoordinator = 24 * time.Hour
	DeadLearner     = time.Hour
)

// cleanUp removes at most one dead node, or makes a voter of its replacement.
func (m *Members) cleanUp(ctx context.Context) error {
	if !m.rules.CleanupDeadServers {
		return nil
	}
	voters := map[string]bool{}
	alive, dead := 0, 0
	for _, s := range lead.Voters(m.Raft) {
		id := string(s.ID)
		voters[id] = true
		switch rec, _ := m.Copy.View().Node(id); {
		case m.HeardLately(id):
			alive++
		case m.isDead(rec):
			dead++
		}
	}
	if alive+dead < len(voters) {
		return nil // another is silent, but not for long: it may be the network
	}
	var victim string
	replace := false
	m.Copy.View().Nodes(func(rec fsm.Node) bool {
		switch {
		case !m.isDead(rec):
		case !voters[rec.ID]:
			victim = rec.ID
		case alive >= m.rules.Voters && alive > (len(voters)-1)/2+1:
			victim = rec.ID
		default:
			replace = true
		}
		return victim == ""
	})
	switch {
	case victim != "":
		m.Log.Warn("removing a node that has been unreachable for too long", "peer", victim, "dur", m.Silence(victim).Round(time.Second))
		m.kickSoon()
		return m.evict(ctx, victim, "unreachable for too long")
	case replace:
		return m.replaceDead(ctx)
	}
	return nil
}

// replaceDead makes a voter of a coordinator that stands by.
func (m *Members) replaceDead(ctx context.Context) error {
	for _, s := range lead.Servers(m.Raft) {
		if s.Suffrage == raft.Voter || !m.ready(string(s.ID)) {
			continue
		}
		m.Log.Warn("promoting a node to replace a dead voter", "peer", string(s.ID))
		return m.audit(lead.Await(ctx, m.Raft.AddVoter(s.ID, s.Address, 0, lead.CallLimit)), string(s.ID), "was promoted to voter (to replace a dead one)")
	}
	return nil
}

func (m *Members) isDead(rec fsm.Node) bool {
	if inMaintenance(rec, m.Copy.View().ClusterVersion()) {
		return false
	}

	limit := m.rules.DeadLearner
	if rec.Role == fsm.RoleCoordinator {
		limit = m.rules.DeadCoordinator
	}
	// Silence also counts the time before a node joined.
	return rec.ID != "" && rec.ID != m.ID && m.Silence(rec.ID) >= limit && time.Since(m.joined[rec.ID]) >= limit
}

// inMaintenance reports whether a node was drained or stopped cleanly, and is expected back. A removed coordinator cannot rejoin
// with its data, and a backend cannot start without its agent. Frontends come and go, and can rejoin from version 6 on (Evicted).
func inMaintenance(rec fsm.Node, version uint32) bool {
	return rec.State == fsm.NodeDraining && (rec.Role != fsm.RoleFrontend || version < fsm.Version6)
}
