package removal

import "testing"

func TestRemoved(t *testing.T) {
	for name, c := range map[string]struct {
		responses
		before, want bool
	}{
		"no quorum":                {responses{}, false, false},
		"a follower lacks a join":  {responses{accepted: 1, refused: 1}, false, false},
		"removed":                  {responses{accepted: 1, refused: 2}, false, true},
		"removed, then cut off":    {responses{}, true, true},
		"a follower lacks removal": {responses{accepted: 1}, true, true},
		"joined again":             {responses{accepted: 1, refused: 2, leaderAccepted: true}, true, false},
	} {
		if got := c.removed(c.before); got != c.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}
