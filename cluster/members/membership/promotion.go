package membership

import (
	"context"
	"time"

	"github.com/hashicorp/raft"

	"murder/cluster/consensus/lead"
	"murder/fsm"
)

// promotedAtOnce is how many coordinators become voters together: an even number of voters is worth no more than one
// less, so from an odd number two are promoted, one after the other.
func promotedAtOnce(voters int) int { return 1 + voters%2 }

// promote makes voters of coordinators that have kept up for a while.
func (m *Members) promote(ctx context.Context, servers []raft.Server) error {
	voters := 0
	var ready []raft.Server
	for _, s := range servers {
		if s.Suffrage == raft.Voter {
			voters++
		} else if m.ready(string(s.ID)) {
			ready = append(ready, s)
		}
	}
	want := promotedAtOnce(voters)
	if len(ready) < want || voters+want > m.rules.Voters {
		return nil
	}
	s := ready[0]
	m.Log.Info("promoting a node to voter", "peer", string(s.ID), "voters", voters+1)
	err := lead.Await(ctx, m.Raft.AddVoter(s.ID, s.Address, 0, lead.CallLimit))
	m.kickSoon()
	return m.audit(err, string(s.ID), "was promoted to voter")
}

// ready reports whether a learner may become a voter now.
func (m *Members) ready(id string) bool {
	rec, _ := m.Copy.View().Node(id)
	return mayVote(rec) && m.keepsUp(id, m.rules.PromoteAfter)
}

// mayVote reports whether a node is one that may become a voter. One without a log on disk never may: a voter that
// forgets its vote breaks raft.
func mayVote(rec fsm.Node) bool {
	return rec.Role == fsm.RoleCoordinator && rec.DurableLog && rec.State != fsm.NodeDraining && rec.Attributes[attrNoVote] == ""
}

// keepsUp reports whether a node is heard of and has been close behind for a while.
func (m *Members) keepsUp(id string, d time.Duration) bool {
	p, _ := m.Position(id)
	return p.KeepsUp(d)
}

// answers reports whether a member is alive.
func (m *Members) answers(ctx context.Context, id, addr string) bool {
	return id == m.ID || m.node.Port.Answers(ctx, id, addr)
}

// AwaitsVote reports whether a node is a coordinator that is to become a voter and is none yet. It may take another to be
// promoted with it: alive says whether one counts.
func AwaitsVote(node string, servers []raft.Server, v *fsm.View, limit int, alive func(fsm.Node) bool) bool {
	votes := make(map[string]bool)
	for _, s := range servers {
		if s.Suffrage == raft.Voter {
			votes[string(s.ID)] = true
		}
	}
	together := promotedAtOnce(len(votes))
	rec, _ := v.Node(node)
	if votes[node] || !mayVote(rec) || len(votes)+together > limit {
		return false
	}
	for other := range v.Nodes {
		if other.ID != node && !votes[other.ID] && mayVote(other) && together > 1 && alive(other) {
			together--
		}
	}
	return together == 1
}
