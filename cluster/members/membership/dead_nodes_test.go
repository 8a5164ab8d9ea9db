package membership

import (
	"testing"

	"murder/fsm"
)

func TestInMaintenance(t *testing.T) {
	for _, c := range []struct {
		node    fsm.Node
		version uint32
		want    bool
	}{
		{fsm.Node{Role: fsm.RoleCoordinator, State: fsm.NodeDraining}, fsm.Version6, true},
		{fsm.Node{Role: fsm.RoleCoordinator, State: fsm.NodeActive}, fsm.Version6, false},
		{fsm.Node{Role: fsm.RoleAgent, State: fsm.NodeDraining}, fsm.Version6, true},
		{fsm.Node{Role: fsm.RoleFrontend, State: fsm.NodeDraining}, fsm.Version6, false},
		{fsm.Node{Role: fsm.RoleFrontend, State: fsm.NodeDraining}, fsm.Version5, true},
	} {
		if got := inMaintenance(c.node, c.version); got != c.want {
			t.Errorf("%s, %s, at version %d: got %v", c.node.Role, c.node.State, c.version, got)
		}
	}
}
