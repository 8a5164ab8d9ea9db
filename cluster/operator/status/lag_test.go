package status

import (
	"testing"

	"murder/cluster/admin"
)

func TestLearnerCannotMakeOthersLag(t *testing.T) {
	s := admin.Status{Leader: "c1", Nodes: []admin.NodeStatus{
		{ID: "a1", Role: "agent", AppliedIndex: 9000, StalledPeers: map[string]int64{"c1": 600}},
		{ID: "c1", Role: "coordinator", AppliedIndex: 10},
		{ID: "f1", Role: "frontend", AppliedIndex: 7},
	}}
	count(&s)
	for i, want := range []uint64{0, 0, 3} {
		if n := s.Nodes[i]; n.Lag != want || n.StalledSeconds != 0 {
			t.Errorf("%s: lag %d, stalled for %d s", n.ID, n.Lag, n.StalledSeconds)
		}
	}
}
