package cluster

import "testing"

func TestLeaderThatAcceptsNoConnectionsHandsOver(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.configure = stableLeader
	r.grow(3, 1)
	old := r.waitLeader()

	for id, n := range r.nodes {
		if n != old {
			r.separate(id, true, old.cfg.NodeID)
		}
	}

	r.eventually("another leader", func() bool { return old.leading.Load() == nil && r.leader() != nil })
	r.writeAsBackend(r.nodes["f1"], "user.after")
	mustHave(t, r.waitLeader(), "user.after")
}
