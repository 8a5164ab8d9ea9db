package cluster

import (
	"context"
	"errors"
	"slices"

	"murder/cluster/peer/identity"
	"murder/cluster/peer/outcome"
	"murder/fsm"
)

// seekLeader asks the coordinators that this node remembers: one that has moved to another address is
// out of the leader's reach until it says so. It also finds out whether the cluster has got new keys without this node.
func (n *Node) seekLeader(ctx context.Context, e *engine) {
	peers, strangers := n.peerAddresses(e), 0
	for _, addr := range peers {
		l, err := n.links.Get(ctx, addr, addr)
		if err != nil {
			if errors.Is(err, identity.ErrStranger) {
				strangers++
			}
			n.noteRefusal(err)
			continue
		}
		if b := l.Last.Load(); b != nil && b.Leading {
			n.sought.Store(&leaderHint{addr, addr})
			return
		}
	}
	n.sought.Store(nil)
	all := len(peers)
	if e.identity.Role == identity.Coordinator {
		all++
	}
	if 2*strangers > all { // fewer may be the ones that were left behind
		n.noteRefusal(outcome.Refuse("%d of %d coordinators have certificates from a CA that node %s does not know: the keys of cluster %s were rotated while it was offline, or its disk was restored from an older copy",
			strangers, all, n.cfg.NodeID, e.identity.ClusterID))
	}
}

// peerAddresses are the other coordinators, as far as this node knows.
func (n *Node) peerAddresses(e *engine) []string {
	var addrs []string
	n.State().Nodes(func(rec fsm.Node) bool {
		if rec.Role == fsm.RoleCoordinator && rec.ID != n.cfg.NodeID {
			addrs = append(addrs, rec.Address)
		}
		return true
	})
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, a := range e.identity.Peers {
		if a != n.port.Advertise && !slices.Contains(addrs, a) {
			addrs = append(addrs, a)
		}
	}
	return addrs
}

// rememberPeers keeps the addresses of coordinators, and what the cluster speaks, for the next start.
func (n *Node) rememberPeers(e *engine) {
	var addrs []string
	n.State().Nodes(func(rec fsm.Node) bool {
		if rec.Role == fsm.RoleCoordinator {
			addrs = append(addrs, rec.Address)
		}
		return true
	})
	version := n.State().ClusterVersion()
	n.mu.Lock()
	known := slices.Equal(addrs, e.identity.Peers) && version == e.identity.ClusterVersion
	n.mu.Unlock()
	if !known {
		n.keepIdentity(e, func(id *identity.Identity) { id.Peers, id.ClusterVersion = addrs, version })
	}
}
