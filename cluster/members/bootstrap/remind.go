package bootstrap

import (
	"cmp"
	"context"
	"fmt"
	"slices"
)

// Remind tells the coordinators of a cluster that this node is a member of, while it does not find it: who has lost his
// data must not begin another. One call at a time does something. It reports whether the cluster has removed this node
// automatically.
func (n *Node) Remind(ctx context.Context, cluster string) (evicted bool) {
	if n.Expect == 0 || !n.reminding.CompareAndSwap(false, true) {
		return false
	}
	defer n.reminding.Store(false)
	replies, _ := n.askAll(ctx, cluster)
	return slices.ContainsFunc(replies, func(r reply) bool { return r.Evicted })
}

// hear takes a reminder.
func (n *Node) hear(q question) {
	was := fmt.Sprintf("node %s is a member of cluster %s, whose coordinators have no data: mount their volumes and restart them; "+
		"if the data is permanently lost, create a new cluster with murderctl cluster init on one of them (docs/runbooks/recovery.md#rebuild-from-nothing)", q.Node, q.Cluster)
	n.reminded.Store(&was)
}

// lost returns the reminder that any coordinator has received, if none of those that replied is a member. While a cluster
// forms, a node that has just joined sends reminders too, but then one of them is.
func (n *Node) lost(replies []reply) string {
	was := n.was()
	for _, r := range replies {
		if r.Member {
			return ""
		}
		was = cmp.Or(was, r.Was)
	}
	return was
}

// confirmLoss reports whether all coordinators have been without data in two rounds in a row, and logs that once. In one
// round a reply can be older than the cluster.
func (n *Node) confirmLoss(replies []reply, silent []string) bool {
	was := n.lost(replies)
	if was == "" || len(silent) > 0 {
		n.lostRounds = 0
		return false
	}
	if n.lostRounds++; n.lostRounds == 2 {
		n.Log.Error("automatic bootstrap refused: a cluster already exists", "err", was)
	}
	return n.lostRounds >= 2
}

// was says of which cluster this node has been reminded, "" if of none.
func (n *Node) was() string {
	if was := n.reminded.Load(); was != nil {
		return *was
	}
	return ""
}
