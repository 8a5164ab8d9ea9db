package operator

import (
	"fmt"
	"strings"
	"testing"

	"murder/cluster/admin"
)

func TestDeadHostIsOneProblem(t *testing.T) {
	t.Parallel()
	for state, want := range map[string]string{
		admin.BackendDown:    "[be1 is down]",
		admin.BackendUp:      "[Agent a1 is down]",
		admin.BackendRefused: "[Agent a1 is down be1 refuses the frontends' login for IMAP]",
		admin.BackendFenced:  "[]",
	} {
		s := site{agents: map[string][]string{"a1": {"be1"}}}
		s.Nodes = []admin.NodeStatus{{ID: "a1", Role: "agent", Error: "timeout"}}
		if state == admin.BackendFenced {
			s.fenced = []string{"be1"}
		}
		var f finder
		f.member(s.Nodes[0], s.Status)
		be1 := admin.Backend{Server: "be1", Services: []admin.BackendStatus{{Node: "f1", Service: "imap", State: state, Verdict: state}}}
		found := s.withImpacts(append(f.list, admin.BackendList{Backends: []admin.Backend{be1}}.Findings()...))

		var problems []string
		for _, f := range admin.WithoutRepeats(found) {
			if f.Level == admin.LevelProblem {
				problems = append(problems, f.Title)
			}
		}
		if fmt.Sprint(problems) != want || strings.Contains(fmt.Sprint(found), "node remove") {
			t.Errorf("%s: %q in %+v", state, problems, found)
		}
	}
}
