package cluster

import (
	"context"
	"fmt"
	"time"

	"murder/cluster/members/clone"
	"murder/cluster/peer/identity"
	"murder/cluster/peer/transport"
)

// newCloneGuard connects package clone to a node.
func newCloneGuard(n *Node) *clone.Guard {
	return clone.New(n.host, clone.Node{
		Port:      n.port,
		HasLeader: func() bool { _, ok := n.Leader(); return ok },
		Peers:     func() []string { return n.peerAddresses(n.engine.Load()) },
		Stop: func(original string) {
			err := &clone.Error{Node: n.cfg.NodeID, DataDir: n.cfg.DataDir, Original: original}
			n.log.Error("stopping this node", "err", err)
			n.keepIdentity(n.engine.Load(), func(id *identity.Identity) { id.MarkClone(original) })
			n.cfg.hooks.exit(err.ExitCode(), err.Error())
		},
	})
}

// refuseClone fails if another process runs as this node. The caller holds the lock on a coordinator's log, so the directory
// that is marked here is not the original's own.
func refuseClone(n *Node, id *identity.Identity) error {
	original := clone.FindOriginal(n.ctx, n.port, id.NodeID, id.Peers)
	if original == "" {
		return nil
	}
	if id.MarkClone(original) {
		if err := id.Write(n.cfg.DataDir); err != nil {
			n.log.Warn("marking the data directory as a copy failed", "err", err)
		}
	}
	return &clone.Error{Node: id.NodeID, DataDir: n.cfg.DataDir, Original: original}
}

// refuseRecoveryOfClone fails if the node to be recovered still runs elsewhere. The new epoch would stop the live cluster.
func refuseRecoveryOfClone(cfg Config, id *identity.Identity, addr string) error {
	keys, err := identity.ReadKeys(cfg.DataDir, identity.Member{Cluster: id.ClusterID, Node: id.NodeID, Role: id.Role}, time.Now)
	if err != nil {
		return err
	}
	keys.Known = func(string) bool { return true } // an expired certificate still shows that the node runs
	if original := clone.FindOriginal(context.Background(), transport.Outbound(keys, addr, cfg.Network), id.NodeID, id.Peers); original != "" {
		return fmt.Errorf("node id %s is in use by a live node at %s, and %s is a copy of its data directory: "+
			"recover that node instead, or try the recovery on a network that cannot reach the cluster", id.NodeID, original, cfg.DataDir)
	}
	return nil
}
