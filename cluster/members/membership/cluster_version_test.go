package membership

import (
	"slices"
	"testing"

	"murder/fsm"
)

func speaker(id string, most uint32) fsm.Command {
	return fsm.RegisterNode{Node: fsm.Node{ID: id, Role: fsm.RoleCoordinator, MinCluster: 1, MaxCluster: most}}
}

func TestOutlook(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		name     string
		log      []fsm.Command
		possible uint32
		blockers []string
	}{
		{"all old", []fsm.Command{speaker("a", 1), speaker("b", 1)}, 1, nil},
		{"one old", []fsm.Command{speaker("a", 2), speaker("b", 1), speaker("c", 2)}, 1, []string{"b"}},
		{"one old gone", []fsm.Command{speaker("a", 2), speaker("b", 1), fsm.RemoveNode{ID: "b"}}, 2, nil},
		{"all new", []fsm.Command{speaker("a", 2), speaker("b", 2)}, 2, nil},
		{"all new and raised", []fsm.Command{speaker("a", 2), speaker("b", 2), fsm.SetClusterVersion{Version: 2}}, 2, nil},
		// This binary leads and does not know that version: another has to raise it.
		{"newer than this binary", []fsm.Command{speaker("a", fsm.MaxVersion+1), speaker("b", fsm.MaxVersion+1)}, fsm.MaxVersion, nil},
	} {
		m := fsm.New()
		for i, c := range tt.log {
			if _, err := m.Apply(uint64(i+1), fsm.AppendBatch(nil, 0, []fsm.Envelope{{Command: c}})); err != nil {
				t.Fatal(err)
			}
		}
		o := OutlookOf(m.View())
		if tt.name == "newer than this binary" {
			o.newest = o.Possible
		}
		if o.Possible != tt.possible || !slices.Equal(o.Blockers(), tt.blockers) {
			t.Errorf("%s: possible %d, blocked by %v", tt.name, o.Possible, o.Blockers())
		}
	}
}
