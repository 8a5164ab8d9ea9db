package reconcile

import (
	"testing"

	"murder/fsm"
	"murder/internal/mbox"
)

func TestAgentReportsOnlyItsOwnBackendsPush(t *testing.T) {
	m := fsm.New()
	for _, c := range []fsm.Command{
		fsm.SetClusterVersion{Version: fsm.Version7},
		fsm.RegisterNode{Node: fsm.Node{ID: "a1", Role: fsm.RoleAgent, MaxCluster: fsm.MaxVersion}},
		fsm.GrantBackend("a1", "be1"),
	} {
		if _, err := m.Apply(m.Index()+1, fsm.AppendBatch(nil, 0, []fsm.Envelope{{Command: c}})); err != nil {
			t.Fatal(err)
		}
	}

	for server, want := range map[mbox.Server]uint64{"be1": 3, "be2": 0} {
		if got := (notification{Server: server, Listed: 3}).from(m.View(), "a1"); got.Listed != want {
			t.Errorf("got %+v", got)
		}
	}
}
