package isolation

import "testing"

func TestIsolated(t *testing.T) {
	for name, c := range map[string]struct {
		survey
		want bool
	}{
		"cut off from all nodes":            {survey{learners: 2}, true},
		"cut off from the coordinators":     {survey{learners: 2, withLeader: 1, leaderless: 1}, true},
		"cut off from the leader":           {survey{withLeader: 1}, true},
		"the quorum is lost":                {survey{learners: 2, leaderless: 2}, false},
		"only coordinators, and none heard": {survey{}, false},
	} {
		if got := c.isolated(); got != c.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}
