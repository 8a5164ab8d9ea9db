package status

import (
	"fmt"
	"strings"
	"testing"

	"murder/cluster/admin"
)

// following is a healthy cluster as its last voter reports it.
func following(voters int) admin.Status {
	var nodes []admin.NodeStatus
	for i := range voters {
		n := member(fmt.Sprint("c", i+1), "voter", "1")
		n.Role, n.Leader = "coordinator", "c1"
		nodes = append(nodes, n)
	}
	nodes[0].Raft = "leader"

	s := cluster(nodes...)
	s.ClusterID, s.Node = "x", nodes[voters-1].ID
	return s
}

func TestCheckVoter(t *testing.T) {
	for _, tt := range []struct {
		name   string
		voters int
		change func(*admin.Status)
		want   string
	}{
		{"healthy", 3, func(*admin.Status) {}, ""},
		{"a single voter", 1, func(*admin.Status) {}, ""},
		{"no leader", 3, func(s *admin.Status) { s.Leader = "" }, "no leader"},
		{"a deposed leader", 3, func(s *admin.Status) { s.Nodes[0].Raft = "follower" }, "no leader"},
		{"another is down", 3, func(s *admin.Status) { s.Nodes[1].Error = "refused" }, "c2 does not respond"},
		{"another is cut off from the leader", 3, func(s *admin.Status) { s.Nodes[1].Leader = "" }, "c2 does not follow"},
		{"another has stalled", 3, func(s *admin.Status) { s.Nodes[1].StalledSeconds = 11 }, "behind"},
		{"another is stopping", 3, func(s *admin.Status) { s.Nodes[1].Draining = true }, "c2 is drained"},
		{"one of five is down", 5, func(s *admin.Status) { s.Nodes[1].Error = "refused" }, ""},
		{"this one of five is behind", 5, func(s *admin.Status) { s.Nodes[4].Lag = 1000 }, "c5 is 1000 entries behind"},
		{"the third does not vote yet", 2, func(s *admin.Status) {
			s.Nodes = append(s.Nodes, admin.NodeStatus{ID: "c3", AwaitsVote: true})
		}, "c3 should become a voter"},
		{"a frontend without a leader", 3, func(s *admin.Status) {
			s.Node, s.Leader, s.Nodes = "f1", "", append(s.Nodes, admin.NodeStatus{ID: "f1", Role: "frontend"})
		}, ""},
	} {
		s := following(tt.voters)
		tt.change(&s)
		err := CheckVoter(s)
		if (err == nil) != (tt.want == "") || err != nil && !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%s: %v, want %q", tt.name, err, tt.want)
		}
	}
}
