package commands

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"murder/cluster/admin"
)

func TestRoleBoth(t *testing.T) {
	both := map[string]string{"frontend": "yes"}
	status := admin.Status{Node: "n1", Nodes: []admin.NodeStatus{
		{ID: "n1", Role: "coordinator", Services: both, Synced: true},
		{ID: "n2", Role: "coordinator", Services: both, Error: "timeout"},
		{ID: "n3", Role: "coordinator", Synced: true},
	}}
	want := []string{"2 of 3 coordinators up; down: n2", "1 of 2 frontends up; down: n2"}
	if rows := (overview{Cluster: status}).nodes(); !slices.Equal(rows, want) {
		t.Errorf("status: %q", rows)
	}

	response, _ := json.Marshal(status)
	node := answers(t, map[string]string{"GET /v1/status": string(response)})
	for command, count := range map[string]int{"list": 2, "status": 1, "list -o json": 0, "list -o plain": 0, "status -o json": 0} {
		code, out, _ := ctlRun(t, "", strings.Fields("--addr "+node+" node "+command)...)
		if code != 0 || strings.Count(out, "both") != count {
			t.Errorf("node %s: exit %d:\n%s", command, code, out)
		}
	}
}
