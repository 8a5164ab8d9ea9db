package status

import (
	"fmt"
	"strings"
	"testing"

	"murder/cluster/admin"
)

func member(id, suffrage, version string) admin.NodeStatus {
	return admin.NodeStatus{ID: id, Suffrage: suffrage, Version: version, State: "active", Synced: true}
}

func cluster(nodes ...admin.NodeStatus) admin.Status {
	s := admin.Status{Leader: "c1", Nodes: nodes}
	for _, n := range nodes {
		if n.Suffrage == "voter" {
			s.Voters++
			if n.Error == "" {
				s.VotersUp++
			}
		}
	}
	s.Quorum = s.Voters/2 + 1
	return s
}

func TestUpgradeOrder(t *testing.T) {
	voters := []admin.NodeStatus{member("c1", "voter", "1"), member("c2", "voter", "1"), member("c3", "voter", "1")}
	many := voters
	for i := range 11 {
		many = append(many, member(fmt.Sprintf("f%02d", i), "learner", "1"))
	}
	withAgents := []admin.NodeStatus{voters[0], member("f1", "learner", "1"), member("f2", "learner", "1")}
	for i := range 6 {
		agent := member(fmt.Sprint("a", i), "learner", "1")
		agent.Role = "agent"
		withAgents = append(withAgents, agent)
	}
	drained := member("c3", "voter", "1")
	drained.Draining, drained.State = true, "draining"
	for _, tt := range []struct {
		name  string
		s     admin.Status
		order string
	}{
		{"leader last", cluster(voters...), "c2, c3, c1"},
		{"a fifth of the learners", cluster(many...), "f00 f01 f02, f03 f04 f05, f06 f07 f08, f09 f10, c2, c3, c1"},
		{"agents do not enlarge the frontends' waves", cluster(withAgents...), "f1, f2, a0 a1, a2 a3, a4 a5, c1"},
		{"half done", cluster(member("c1", "voter", "1"), member("c2", "voter", "2"), member("c3", "voter", "1"), member("f1", "learner", "2")), "c3, c1"},
		{"stopped after a drain", cluster(member("c1", "voter", "1"), member("c2", "voter", "1"), drained), "c3, c2, c1"},
		{"done", cluster(member("c1", "voter", "2"), member("f1", "learner", "2")), ""},
	} {
		var steps []string
		for _, w := range UpgradeOrder(tt.s, "2", false) {
			steps = append(steps, strings.Join(w.Nodes, " "))
		}
		if got := strings.Join(steps, ", "); got != tt.order {
			t.Errorf("%s: %s, want %s", tt.name, got, tt.order)
		}
	}
}

func TestUpgradeKeepsAFrontendAndHalfOfEachPair(t *testing.T) {
	var nodes []admin.NodeStatus
	for role, count := range map[string]int{"agent": 12, "coordinator": 4, "frontend": 2} {
		for i := range count {
			nodes = append(nodes, admin.NodeStatus{ID: fmt.Sprint(role, i), Role: role, Suffrage: "learner"})
		}
	}

	if waves := UpgradeOrder(cluster(nodes...), "2", true); len(waves) != len(nodes) {
		t.Errorf("want one node in each step: %v", waves)
	}
}

func TestUpgradeGate(t *testing.T) {
	for _, tt := range []struct {
		name   string
		change func(*admin.Status, *admin.DigestReport)
		wave   Wave
		want   string // "": may go on
	}{
		{"well", func(*admin.Status, *admin.DigestReport) {}, Wave{"voter", []string{"c2"}}, ""},
		{"no leader", func(s *admin.Status, _ *admin.DigestReport) { s.Leader = "" }, Wave{"voter", []string{"c2"}}, "no leader"},
		{"somebody is away", func(s *admin.Status, _ *admin.DigestReport) { s.Nodes[3].Error = "refused" }, Wave{"voter", []string{"c2"}}, "node f1 does not respond"},
		{"lag", func(s *admin.Status, _ *admin.DigestReport) { s.Nodes[2].Lag = 1000 }, Wave{"voter", []string{"c2"}}, "1000 entries behind"},
		{"loading", func(s *admin.Status, _ *admin.DigestReport) { s.Nodes[3].Synced = false }, Wave{"voter", []string{"c2"}}, "entries behind"},
		{"another voter is drained", func(s *admin.Status, _ *admin.DigestReport) { s.Nodes[2].Draining = true }, Wave{"voter", []string{"c2"}}, "c3 is drained"},
		{"it is drained itself", func(s *admin.Status, _ *admin.DigestReport) { s.Nodes[1].Draining = true }, Wave{"voter", []string{"c2"}}, ""},
		{"quorum", func(s *admin.Status, _ *admin.DigestReport) { s.VotersUp = 2 }, Wave{"voter", []string{"c2"}}, "2 are needed"},
		{"quorum does not matter for a learner", func(s *admin.Status, _ *admin.DigestReport) { s.VotersUp = 2 }, Wave{"learners", []string{"f1"}}, ""},
		{"another is to vote", func(s *admin.Status, _ *admin.DigestReport) { s.Nodes[2].AwaitsVote = true }, Wave{"voter", []string{"c2"}}, "c3 should become a voter"},
		{"diverged", func(s *admin.Status, _ *admin.DigestReport) { s.Nodes[3].Diverged = true }, Wave{"learners", []string{"f1"}}, "differs"},
		{"digests", func(_ *admin.Status, d *admin.DigestReport) { d.Equal = false }, Wave{"voter", []string{"c2"}}, "not equal"},
	} {
		s := cluster(member("c1", "voter", "1"), member("c2", "voter", "1"), member("c3", "voter", "1"), member("f1", "learner", "1"))
		d := admin.DigestReport{Equal: true}
		tt.change(&s, &d)
		err := MayRestart(s, d, tt.wave)
		if (err == nil) != (tt.want == "") || err != nil && !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%s: %v", tt.name, err)
		}
	}
}

// A restarted coordinator counts only when it votes, if it is to.
func TestHealthyVoter(t *testing.T) {
	n := member("c3", "learner", "2")
	if err := CheckUpgraded(n, "2"); err != nil {
		t.Error(err)
	}
	n.AwaitsVote = true
	if err := CheckUpgraded(n, "2"); err == nil || !strings.Contains(err.Error(), "does not vote yet") {
		t.Errorf("got %v", err)
	}
	s := following(3)
	s.Nodes[2].AwaitsVote = true
	if Condition("voter")(s) {
		t.Error("waited for a vote in vain")
	}
	if s.Nodes[2].AwaitsVote = false; !Condition("voter")(s) {
		t.Error("c3 is as it shall be")
	}
}
