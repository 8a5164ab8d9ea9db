package cluster

import (
	"errors"
	"net"

	"murder/cluster/peer/gossip"
	"murder/cluster/peer/outcome"
	"murder/fsm"
)

// Raft knows members by the addresses in its log, and only a leader can change those. Members that have all come back at
// other addresses find each other by gossip. Whoever is dialled must prove to be the node that is looked for
// (transport.Port.Dial), so a false address does no harm.

const gossipService = "gossip" // in the registry

// registry is what gossip needs to know of the map.
type registry struct {
	state   func() *fsm.View
	current func() bool
}

func (r registry) Current() bool { return r.current() }

func (r registry) Gossiping(yield func(node, addr string) bool) {
	r.state().Nodes(func(rec fsm.Node) bool { return yield(rec.ID, rec.Services[gossipService]) })
}

// startGossip opens the gossip port if this node has one configured and has got the key: from the leader, or from its own
// disk, when nobody may lead.
func (n *Node) startGossip(e *engine, keys [][]byte) error {
	if n.cfg.GossipListen == "" || n.gossip.Load() != nil || len(keys) == 0 {
		return nil
	}
	host, _, err := net.SplitHostPort(n.port.Advertise)
	if err != nil {
		return err
	}
	peers := n.peerAddresses(e)
	for rec := range n.State().Nodes {
		if rec.Role != fsm.RoleCoordinator && rec.ID != n.cfg.NodeID {
			peers = append(peers, rec.Address)
		}
	}

	g, err := gossip.Open(gossip.Config{
		Node: n.cfg.NodeID, Cluster: e.identity.ClusterID, Dir: n.cfg.DataDir, Listen: n.cfg.GossipListen, Host: host, Keys: keys,
		About: gossip.About{Address: n.port.Advertise, Role: string(n.cfg.Role.Member()), MinCluster: minCluster, MaxCluster: maxCluster},
		Wide:  n.cfg.Timing == "wan", Log: n.log, Tune: n.cfg.hooks.gossip, Peers: peers,
	}, registry{n.State, func() bool {
		_, led := n.Leader()
		return led && n.synced.Load()
	}})
	if errors.Is(err, gossip.ErrAlone) { // followLeader retries
		return nil
	}
	if err != nil {
		return err
	}
	n.gossip.Store(g)
	n.wg.Go(func() {
		g.Run(n.ctx)
		g.Close(n.draining.Load())
	})
	return nil
}

// checkGossipAddress refuses the join of a node that the coordinators would keep reporting as unreachable.
func (n *Node) checkGossipAddress(coordinators []string) error {
	if n.cfg.GossipListen == "" {
		return nil
	}
	host, _, _ := net.SplitHostPort(n.port.Advertise)
	if _, err := gossip.OwnAddress(n.cfg.GossipListen, host, coordinators); err != nil && !errors.Is(err, gossip.ErrAlone) {
		return outcome.Refuse("%v", err)
	}
	return nil
}

// find returns where gossip has a node, "" if it does not hear it.
func (n *Node) find(node string) string {
	if g := n.gossip.Load(); g != nil {
		addr, _ := g.Find(node)
		return addr
	}
	return ""
}

// saveAddresses writes what the registry says for the next start. It must run while Raft does: without a leader, the local map
// may be older than what was saved.
func saveAddresses(n *Node, e *engine) {
	if _, led := n.Leader(); led && n.synced.Load() {
		n.rememberPeers(e)
	}
	if g := n.gossip.Load(); g != nil {
		g.Save()
	}
}
