package status

import (
	"errors"
	"fmt"
	"strings"

	"murder/cluster/admin"
)

// conditions are what scripts wait for.
var conditions = map[string]func(admin.Status) bool{
	"member": func(s admin.Status) bool { return s.ClusterID != "" },
	"leader": func(s admin.Status) bool { return s.Leader != "" },
	"ready":  func(s admin.Status) bool { n, ok := s.Member(s.Node); return ok && n.Synced && n.Lag == 0 },
	"voter":  func(s admin.Status) bool { return CheckVoter(s) == nil },
	"voters": func(s admin.Status) bool { return s.Voters > 1 && s.VotersUp == s.Voters },
}

// Condition finds a condition by its name; nil if there is none.
func Condition(name string) func(admin.Status) bool {
	version, ok := strings.CutPrefix(name, "version=")
	if !ok || version == "" {
		return conditions[name]
	}
	return func(s admin.Status) bool {
		for _, n := range s.Nodes {
			if n.Version != version {
				return false
			}
		}
		return len(s.Nodes) > 0
	}
}

// CheckDrained says why a drained node must not be stopped yet, or returns nil.
func CheckDrained(s admin.Status, n admin.NodeStatus) error {
	switch {
	case !n.Draining || n.State != "draining":
		return fmt.Errorf("node %s is %s", n.ID, n.State)
	case s.Leader == "" || s.Leader == n.ID:
		return errors.New("no other node is the leader")
	case n.Serving:
		return fmt.Errorf("node %s still has active clients", n.ID)
	}
	return nil
}

// Severity is the state of a cluster in the terms of a Nagios plugin: 0 healthy, 1 degraded, 2 unable to commit writes.
func Severity(s admin.Status, h admin.Health) int {
	switch {
	case s.VotersUp < s.Quorum || s.Leader == "":
		return 2
	case !h.OK || s.Problem != "":
		return 1
	}
	return 0
}
