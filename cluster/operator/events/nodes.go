package events

import (
	"context"
	"time"

	"murder/cluster/admin"
	"murder/cluster/consensus/lead"
	"murder/cluster/peer/identity"
	"murder/fsm"
)

const (
	watchEvery = 2 * time.Second
	// quorumGrace is longer than an election takes.
	quorumGrace = 5 * time.Second
)

type member struct{ draining, gone bool }

func (s *Service) describe(n *admin.NodeStatus) {
	if since := s.leaderSince.Load(); since != nil {
		n.LeaderSince = *since
	}
}

// watchQuorum records the times that a coordinator has spent without a leader.
func (s *Service) watchQuorum(ctx context.Context) {
	h := s.host
	if h.Role != identity.Coordinator {
		return
	}
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	var seen time.Time // when there last was a leader
	for lost := false; ; {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		switch {
		case h.Leader() != "":
			if lost {
				h.Audit(admin.SiteEvent{Kind: admin.EventNode, Subject: h.ID, Text: "is in contact with a quorum again"})
			}
			seen, lost = time.Now(), false
		case !lost && !seen.IsZero() && time.Since(seen) > quorumGrace:
			lost = true
			h.Audit(admin.SiteEvent{Kind: admin.EventNode, Subject: h.ID, Text: "lost contact with a quorum of coordinators", Bad: true})
		}
	}
}

// watchNodes is the leader task. It records what the registry and gossip say about the members, and sends no request.
func (s *Service) watchNodes(ctx context.Context, _ *lead.Term) {
	h := s.host
	record := func(node, text string, bad bool) {
		h.Audit(admin.SiteEvent{Kind: admin.EventNode, Subject: node, Text: text, Bad: bad})
	}
	s.leaderSince.Store(new(time.Now()))
	defer s.leaderSince.Store(nil)
	record(h.ID, "became the leader", false)
	known := make(map[string]member)
	for rec := range h.State().Nodes {
		known[rec.ID] = member{draining: rec.State == fsm.NodeDraining} // not gone, so that a lost leader is reported
	}
	tick := time.NewTicker(watchEvery)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		members := make(map[string]member, len(known))
		for rec := range h.State().Nodes {
			was, ok := known[rec.ID]
			is := member{draining: rec.State == fsm.NodeDraining, gone: h.Gone(rec.ID)}
			switch {
			case !ok:
				record(rec.ID, "joined the cluster", false)
			case is.gone && !was.gone && is.draining:
				record(rec.ID, "stopped", false)
			case is.gone && !was.gone:
				record(rec.ID, "became unreachable", true)
			case is.draining && !was.draining:
				record(rec.ID, "went out of service", false)
			case is != was && is == member{}:
				record(rec.ID, "is back in service", false)
			}
			members[rec.ID] = is
			delete(known, rec.ID)
		}
		for id := range known {
			record(id, "left the cluster", false)
		}
		known = members
	}
}
