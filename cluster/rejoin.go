package cluster

import (
	"context"
	"time"

	"murder/cluster/members/membership"
	"murder/cluster/peer/identity"
	"murder/cluster/peer/outcome"
)

// A frontend or agent that was removed automatically discards its membership, and then joins with its bootstrap secret like a new
// node. It cannot keep its keys, because the cluster may have rotated them.

// evictionCheck bounds the delay of a start. If no coordinator responds in time, restartIfEvicted finds out later.
const evictionCheck = 500 * time.Millisecond

// discardIfEvicted returns the membership with which a node starts: nil if it has to join.
func discardIfEvicted(n *Node, id *identity.Identity) (*identity.Identity, error) {
	if id == nil || id.Role == identity.Coordinator {
		return id, nil
	}
	ctx, cancel := context.WithTimeout(n.ctx, evictionCheck)
	defer cancel()
	evicted := n.boot.Remind(ctx, id.ClusterID)
	if !evicted {
		return id, nil
	}

	n.log.Warn("this node was removed automatically; joining the cluster again")
	return nil, identity.Discard(n.cfg.DataDir)
}

// restartIfEvicted reminds the coordinators of a running node that has no leader, and exits if the node has to join again.
func restartIfEvicted(n *Node, cluster string) {
	evicted := n.boot.Remind(n.ctx, cluster)
	if !evicted {
		return
	}

	n.mu.Lock() // keepIdentity must not write the file again
	defer n.mu.Unlock()
	if err := identity.Discard(n.cfg.DataDir); err != nil {
		n.log.Error("this node was removed automatically, and cannot join again", "err", err)
		return
	}
	const reason = "this node was removed automatically; it exits, and joins the cluster again at its next start"
	n.log.Error(reason)
	n.cfg.hooks.exit(outcome.ExitStore, reason)
}

// confirmEviction is the coordinator's side. The other node gives up its map, so a stale replica must not decide.
func confirmEviction(ctx context.Context, n *Node, cluster, node string) bool {
	e := n.engine.Load()
	if e == nil || e.identity.ClusterID != cluster || !membership.Evicted(n.State(), node) {
		return false
	}
	_, err := n.Barrier(ctx)
	return err == nil && membership.Evicted(n.State(), node)
}
