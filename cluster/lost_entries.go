package cluster

import (
	"fmt"

	"murder/cluster/consensus/storage"
	"murder/cluster/members/rollback"
	"murder/cluster/peer/identity"
	"murder/cluster/peer/outcome"
)

// lost ends this voter, on the word of its leader, for good.
func (n *Node) lost(e *engine, from string, req rollback.Notice) error {
	if leader, _ := e.feed.leader(); leader != from {
		return outcome.NotProposed("node %s is not the leader according to node %s", from, n.cfg.NodeID)
	}
	err := &storage.DamagedError{NodeID: n.cfg.NodeID, DataDir: n.cfg.DataDir, What: fmt.Sprintf(
		"this coordinator's data directory has been rolled back: its log ends at entry %d, but it had acknowledged entry %d to node %s.", req.Last, req.Acked, from)}
	n.log.Error("stopping this node", "err", err)
	n.keepIdentity(e, func(id *identity.Identity) { id.Damaged = err.What })
	n.cfg.hooks.exit(outcome.ExitCorrupt, err.Error())
	return nil
}
