package cluster

import (
	"context"
	"fmt"
	"time"

	"murder/cluster/admin"
	"murder/cluster/operator/status"
	"murder/cluster/peer/identity"
	"murder/cluster/peer/transport"
)

var _ admin.Node = (*Node)(nil)

const (
	defaultMaxLag = 10000 // entries
	certWarning   = 7 * 24 * time.Hour
)

// Ready reports whether this node should get clients. A frontend without a leader stays ready: its
// copy serves mail, and a load balancer must not take everything down because of a lost quorum.
func (n *Node) Ready(ctx context.Context, q admin.ReadyQuery) admin.Health {
	var h admin.Health
	h.Add("member", n.engine.Load() != nil, "")
	h.Add("copy complete", n.synced.Load(), "")
	h.Add("not draining", !n.draining.Load(), "")
	doubt := n.replica.Doubted()
	h.Add("copy like the others'", doubt == nil, detail(doubt))
	if r := n.refusal.Load(); r != nil {
		h.Add("welcome", false, *r)
	}
	if err := refuseIfClaimed(n); err != nil {
		h.Add("only cluster", false, err.Error())
	}
	h.Add("room on the disk", true, n.crampedness()) // a copy in memory serves; a coordinator stops in time (disk_full.go)
	if q.MaxLag == 0 {
		q.MaxLag = defaultMaxLag
	}
	if d := n.stall.Duration(time.Now()); d > 0 {
		h.Add("copy current", false, fmt.Sprintf("the map is behind the leader's and has not advanced for %s", d.Round(time.Second)))
	} else {
		h.Add("copy current", true, n.staleness())
	}
	if lag, age, ok := n.lag(); ok {
		h.Add("lag", lag <= q.MaxLag, fmt.Sprintf("%d entries, %s ago", lag, age.Round(time.Millisecond)))
	}
	if q.Leader {
		h.Add("leads", n.leading.Load() != nil, "")
	}
	if q.Voter && n.cfg.Role.Member() == identity.Coordinator {
		err := checkVoter(ctx, n)
		h.Add("votes", err == nil, detail(err))
	}
	if q.Barrier > 0 {
		ctx, cancel := context.WithTimeout(ctx, q.Barrier)
		defer cancel()
		_, err := n.Barrier(ctx)
		h.Add("barrier", err == nil, detail(err))
	}
	return h
}

// checkVoter says why the next coordinator must not be stopped yet, or returns nil.
func checkVoter(ctx context.Context, n *Node) error {
	e := n.engine.Load()
	if e == nil {
		return errNotMember
	}

	s := admin.Status{Node: n.cfg.NodeID, ClusterID: e.identity.ClusterID}
	s.Leader, _ = n.Leader()
	source := statusSource(n, e)
	source.OnlyCoordinators = true // a dead frontend must not delay a probe
	return status.CheckVoter(status.Of(ctx, s, source))
}

// staleness says that nobody tells this node of changes at the moment, "" if somebody does. Its copy serves
// all the same.
func (n *Node) staleness() string {
	if n.leading.Load() != nil {
		return ""
	}
	n.leaderMu.Lock()
	since := n.leaderSince
	n.leaderMu.Unlock()
	if _, known := n.Leader(); !known {
		return fmt.Sprintf("no leader for %s: the local map may be stale", time.Since(since).Round(time.Second))
	}
	if _, age, ok := n.lag(); ok && age > 3*transport.BeatInterval {
		return fmt.Sprintf("no contact with the leader for %s: the local map may be stale", age.Round(time.Second))
	}
	return ""
}

// crampedness says that the disk is nearly full, "" if it is not.
func (n *Node) crampedness() string {
	if !n.spaceLow.Load() {
		return ""
	}
	return fmt.Sprintf("%s free on the disk of %s: free disk space", n.dir.Space(), n.cfg.DataDir)
}

func detail(err error) string {
	if err == nil {
		return ""
	}
	return err.Error()
}
