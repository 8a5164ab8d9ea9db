package cluster

import (
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"murder/cluster/consensus/lead"
)

// standInPause is the least time between two early elections started by one node.
const standInPause = 2 * time.Second

// becomeCandidate asks this node's own raft to begin an election now.
func (n *Node) becomeCandidate(e *engine, leader string) {
	votes := slices.ContainsFunc(lead.Voters(e.raft), func(s raft.Server) bool { return string(s.ID) == n.cfg.NodeID })
	if !votes || !n.stoodIn.pass(standInPause) {
		return
	}
	n.log.Info("the leader's process has exited; starting an election", "leader", leader)
	n.metrics.standIns.Inc()
	id := raft.ServerID(n.cfg.NodeID)
	req := raft.TimeoutNowRequest{RPCHeader: headerOf(e.trans, n.cfg.NodeID, n.port.Advertise)}
	// Through the port itself: the advertised address may not be reachable from here.
	if err := e.trans.TimeoutNow(id, raft.ServerAddress(n.port.Ln.Addr().String()), &req, new(raft.TimeoutNowResponse)); err != nil {
		n.log.Warn("cannot start an election", "err", err)
	}
}
