package cluster

import (
	"context"
	"time"

	"murder/cluster/admin"
	"murder/cluster/operator/status"
)

// Status asks every member how it is and returns what the cluster looks like from here. Members that
// do not answer within a second are reported with the reason.
func (n *Node) Status(ctx context.Context) admin.Status {
	s := admin.Status{Node: n.cfg.NodeID}
	e := n.engine.Load()
	if e == nil {
		s.Nodes = []admin.NodeStatus{n.ownStatus()}
		s.Problem = "this node is not a member of a cluster yet: run murderctl cluster init, or murderctl cluster join TOKEN"
		if why := n.boot.Waiting(); why != "" {
			s.Problem = "this node is not a member of a cluster yet: " + why
		}
		return s
	}
	s.ClusterID = e.identity.ClusterID
	s.Leader, _ = n.Leader()
	s.Problem = detail(refuseIfClaimed(n))
	if r := n.refusal.Load(); r != nil {
		s.Problem, s.Refused = *r, *r
	}
	s = status.Of(ctx, s, statusSource(n, e))
	s.Keys = n.pki.Status(s.Nodes)
	return s
}

func statusSource(n *Node, e *engine) status.Source {
	return status.Source{
		Own: n.ownStatus, Map: n.State(), Servers: e.feed.servers(), Links: n.links, Rules: n.cfg.rules(),
		Gossip: n.gossip.Load(), Flagged: n.acks.Flagged,
	}
}

// Healthy reports whether the cluster as a whole could stand the loss of one more voter.
func (n *Node) Healthy(ctx context.Context) admin.Health {
	return status.Health(n.Status(ctx), n.now())
}

// ownStatus is what this node says about itself.
func (n *Node) ownStatus() admin.NodeStatus {
	v := n.State()
	s := admin.NodeStatus{
		ID: n.cfg.NodeID, Role: string(n.cfg.Role.Member()), Address: n.port.Advertise, Services: n.cfg.Services,
		Zone: n.cfg.Zone, AppliedIndex: v.Index(), Digest: v.Digest().String(), Mailboxes: v.Len(),
		Synced: n.synced.Load(), Draining: n.draining.Load(), Diverged: n.replica.Diverged(), Disputed: n.replica.Dispute() != nil,
		Version: n.cfg.BinaryVersion, MinCluster: minCluster, MaxCluster: maxCluster, Clock: n.now(), DiskFree: n.dir.Space().Free,
	}
	s.WantedVoters = n.cfg.Voters
	s.StalledSeconds = int64(n.stall.Duration(time.Now()).Seconds())
	if m := n.leading.Load(); m != nil {
		s.StalledPeers = m.StalledSeconds()
	}
	if n.cfg.Serving != nil {
		s.Serving = n.cfg.Serving()
	}
	if n.cfg.Findings != nil {
		s.Findings = n.cfg.Findings()
	}
	if text := n.crampedness(); text != "" {
		s.Findings = append(s.Findings, admin.Finding{Level: admin.LevelProblem, Kind: "disk", Subject: n.cfg.DataDir, Detail: text,
			Diagnosis: admin.Diagnose("full", "The disk of a node is short of space", admin.Do("free space on that disk"))})
	}
	for _, svc := range n.host.Services() {
		if svc.Findings != nil {
			s.Findings = append(s.Findings, svc.Findings()...)
		}
		if svc.Describe != nil {
			svc.Describe(&s)
		}
	}
	if r := n.refusal.Load(); r != nil {
		s.Refused = *r
	}
	e := n.engine.Load()
	if e == nil {
		return s
	}
	damaged, _ := e.stores.DamagedSnapshots()
	for _, path := range damaged {
		s.Findings = append(s.Findings, admin.Finding{Level: admin.LevelProblem, Kind: "disk", Subject: path,
			Detail: "this snapshot of the map cannot be read; a new one was created",
			Diagnosis: admin.Diagnose("corrupt-snapshot", "A snapshot of the map is corrupt",
				admin.Do("check that disk; newer snapshots will replace this one"))})
	}
	p := e.feed.place()
	s.Raft, s.Term, s.LastIndex, s.CommitIndex = p.state, p.term, p.last, p.commit
	s.Leader, _ = n.Leader()
	s.CertExpires, s.Keys = e.keys.Certificate().NotAfter, n.pki.NodeStatus()
	if e.raftFeed != nil {
		_, age, _, _ := e.stores.Hanging(time.Now())
		s.StoreAgeMS = age.Milliseconds()
	}
	return s
}
