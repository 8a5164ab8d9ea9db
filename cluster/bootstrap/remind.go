package bootstrap

import (
	"context"
	"fmt"
)

// Remind tells the coordinators of a cluster that this node is a member of, while it does not find it: who has lost his
// data must not begin another. One call at a time does something.
func (n *Node) Remind(ctx context.Context, cluster string) {
	if n.Expect == 0 || !n.reminding.CompareAndSwap(false, true) {
		return
	}
	defer n.reminding.Store(false)
	n.askAll(ctx, cluster)
}

// hear takes a reminder.
func (n *Node) hear(q question) {
	was := fmt.Sprintf("node %s is a member of cluster %s, whose coordinators have no data: mount their volumes and restart them; "+
		"if the data is permanently lost, create a new cluster with murderctl cluster init on one of them (docs/recovery.md)", q.Node, q.Cluster)
	if n.reminded.Swap(&was) == nil {
		n.Log.Error("automatic bootstrap refused: a cluster already exists", "err", was)
	}
}

// was says of which cluster this node has been reminded, "" if of none.
func (n *Node) was() string {
	if was := n.reminded.Load(); was != nil {
		return *was
	}
	return ""
}
