package membership

import (
	"slices"
	"testing"

	"github.com/hashicorp/raft"

	"murder/fsm"
)

func TestServerChanges(t *testing.T) {
	servers := []raft.Server{{ID: "a", Address: "one:7401"}, {ID: "b", Address: "[::1]:7401"}, {ID: "gone", Address: "one:07401"}}
	registered := []fsm.Node{{ID: "a", Address: "[::1]:7401"}, {ID: "b", Address: "one:7401"}, {ID: "new", Address: "three:7401"}}
	for version, want := range map[uint32][]serverChange{
		1: {{"gone", "one:07401", ""}, {"a", "one:7401", "[::1]:7401"}, {"b", "[::1]:7401", "one:7401"}, {"new", "", "three:7401"}},
		2: {{"gone", "one:07401", ""}, {"a", "one:7401", "[::1]:07401"}, {"b", "[::1]:7401", "one:007401"}, {"new", "", "three:7401"}},
	} {
		if got := serverChanges(servers, registered, version); !slices.Equal(got, want) {
			t.Errorf("cluster version %d: got %v, want %v", version, got, want)
		}
	}
}
