package cluster

import (
	"context"
	"time"

	"github.com/hashicorp/raft"

	"murder/cluster/admin"
	"murder/cluster/consensus/commit"
	"murder/cluster/consensus/compare"
	"murder/cluster/consensus/lead"
	"murder/cluster/peer/identity"
	"murder/cluster/peer/outcome"
	"murder/fsm"
)

// newCopies makes what compares this node's copy with those of the others.
func newCopies(n *Node) *compare.Copies {
	return &compare.Copies{
		Node: n.cfg.NodeID, Own: n.replica, Links: n.links, Log: n.log,
		Servers: func() []raft.Server { return n.engine.Load().feed.servers() },
		Mark: func(ctx context.Context) (uint64, error) {
			_, index, err := n.proposer.Do(ctx, "", fsm.Empty{})
			return index, err
		},
	}
}

// Digest compares the copies of all members at one index.
func (n *Node) Digest(ctx context.Context) (admin.DigestReport, error) {
	if n.engine.Load() == nil {
		return admin.DigestReport{}, errNotMember
	}
	ctx, cancel := commit.WithDeadline(ctx)
	defer cancel()
	return n.copies.All(ctx)
}

// rememberJudgement keeps for the next start of a coordinator whether its copy was found wrong.
func (n *Node) rememberJudgement(e *engine) {
	wrong, at := n.replica.Judgement()
	n.mu.Lock()
	known := e.identity.Role != identity.Coordinator || e.identity.Diverged == wrong && e.identity.DivergedAt == at
	n.mu.Unlock()
	if !known {
		n.keepIdentity(e, func(id *identity.Identity) { id.Diverged, id.DivergedAt = wrong, at })
	}
}

// beginAnew ends the process of a learner whose copy was found to be wrong, after throwing that copy
// away: started again, it gets everything from the leader.
func (n *Node) beginAnew(e *engine) {
	n.log.Error("this node's copy of the map has diverged; this learner discards it and exits, and fetches the map again at its next start")
	ended := make(chan error, 1)
	go func() { ended <- e.feed.stop() }() // it must not write another snapshot of it
	select {
	case err := <-ended:
		if err != nil {
			n.log.Warn("cannot stop the change feed", "err", err)
		}
	case <-time.After(lead.CallLimit):
	}
	if err := n.dir.DropSnapshots(); err != nil {
		n.log.Error("cannot remove the diverged copy of the map", "err", err)
	}
	n.cfg.hooks.exit(outcome.ExitStore, "the copy of the map differed from that of a majority of the voters and was discarded")
}
