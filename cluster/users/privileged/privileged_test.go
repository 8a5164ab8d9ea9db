package privileged

import (
	"fmt"
	"strings"
	"testing"

	"murder/cluster/backends"
	"murder/cluster/service"
	"murder/fsm"
)

func TestWhichNodesMustRespond(t *testing.T) {
	nodes := []fsm.Node{
		{ID: "c1", Role: fsm.RoleCoordinator}, {ID: "c2", Role: fsm.RoleCoordinator},
		{ID: "f1", Role: fsm.RoleFrontend}, {ID: "f2", Role: fsm.RoleFrontend}, {ID: "a1", Role: fsm.RoleAgent},
	}
	both := append(nodes, fsm.Node{ID: "c3", Role: fsm.RoleCoordinator, Services: map[string]string{backends.FrontendService: "yes"}})
	type survey = service.Surveyed[string]

	for _, c := range []struct {
		nodes []fsm.Node
		found survey
		want  string
	}{
		{nodes, survey{}, "<nil>"},
		{nodes, survey{Missing: map[string]string{"c1": "down", "a1": "down"}}, "<nil>"},
		{nodes, survey{Items: []string{"an administrator"}}, "jane is an administrator, so"},
		{nodes, survey{Missing: map[string]string{"f2": "down"}}, "node f2: down"},
		{both, survey{Missing: map[string]string{"c3": "down"}}, "node c3: down"},
		{nodes, survey{Missing: map[string]string{"c1": "down", "c2": "down"}}, "no coordinator"},
		{nodes, survey{Only: "f1"}, "no coordinator"},
	} {
		if got := fmt.Sprint(decide("jane", c.nodes, c.found)); !strings.Contains(got, c.want) {
			t.Errorf("%+v: got %s, want %s", c.found, got, c.want)
		}
	}
}
