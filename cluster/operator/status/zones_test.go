package status

import (
	"slices"
	"testing"

	"murder/cluster/admin"
	"murder/fsm"
)

func TestZoneCosts(t *testing.T) {
	m := fsm.New()
	batch := []fsm.Envelope{{Command: fsm.SetClusterVersion{Version: fsm.Version6}}}
	for _, b := range []fsm.Backend{
		{Name: "b1", Zone: "a"}, {Name: "r1", Zone: "b", ReplicaOf: "b1"},
		{Name: "b2", Zone: "b"}, {Name: "r2", Zone: "b", ReplicaOf: "b2"},
		{Name: "fenced", Zone: "c", Fence: fsm.Fenced}, {Name: "new"},
	} {
		batch = append(batch, fsm.Envelope{Command: fsm.PutBackend{Backend: b}})
	}
	if _, err := m.Apply(1, fsm.AppendBatch(nil, 1, batch)); err != nil {
		t.Fatal(err)
	}
	s := cluster(
		admin.NodeStatus{ID: "c1", Suffrage: voter, Zone: "a", Services: map[string]string{"imap": ":143"}},
		admin.NodeStatus{ID: "c2", Suffrage: voter, Zone: "b"},
		admin.NodeStatus{ID: "c3", Suffrage: voter, Zone: "c"},
		admin.NodeStatus{ID: "f1", Role: "frontend", Zone: "b"})
	check := func(want ...string) {
		t.Helper()
		zones, unzoned := zonesOf(s, placedBackends(m.View()))
		var costs []string
		for _, z := range zones {
			costs = append(costs, z.Cost())
		}
		if !slices.Equal(costs, want) || !slices.Equal(unzoned, []string{"new"}) {
			t.Errorf("costs %q, want %q; without a zone: %v", costs, want, unzoned)
		}
	}

	check("a failover of b1", "both servers of a pair (b2)", "only redundancy")

	s.Nodes[0].Error = "refused"
	check("a failover of b1", "the quorum; all frontends; both servers of a pair (b2)", "the quorum")
}

func TestSiteWithoutZones(t *testing.T) {
	if zones, unzoned := zonesOf(following(3), []placedBackend{{name: "b1"}}); zones != nil || unzoned != nil {
		t.Errorf("zones %v, without a zone: %v", zones, unzoned)
	}
}

func TestTieBreakerNeedsNoZone(t *testing.T) {
	s := cluster(admin.NodeStatus{ID: "c1", Zone: "a", TieBreaker: true}, admin.NodeStatus{ID: "c2"}, admin.NodeStatus{ID: "c3", TieBreaker: true})
	if zones, unzoned := zonesOf(s, nil); len(zones) != 1 || !slices.Equal(unzoned, []string{"c2"}) {
		t.Errorf("zones %v, without a zone: %v", zones, unzoned)
	}
}
