package status

import (
	"slices"
	"time"

	"murder/cluster/admin"
)

// clockAhead is how far a member's clock is ahead of this machine's, which it was asked by between two moments.
func clockAhead(m admin.NodeStatus, asked, answered time.Time) int64 {
	if m.Clock.IsZero() { // its version does not say
		return 0
	}
	return m.Clock.Sub(asked.Round(0).Add(answered.Sub(asked) / 2)).Milliseconds()
}

// compareClocks makes of that how far each is ahead of the one in the middle: this machine's may be the wrong one.
func compareClocks(list []admin.NodeStatus) {
	var ahead []int64
	for _, m := range list {
		if !m.Clock.IsZero() {
			ahead = append(ahead, m.ClockAheadMS)
		}
	}
	if len(ahead) == 0 {
		return
	}
	slices.Sort(ahead)
	for i := range list {
		if !list[i].Clock.IsZero() {
			list[i].ClockAheadMS -= ahead[len(ahead)/2]
		}
	}
}
