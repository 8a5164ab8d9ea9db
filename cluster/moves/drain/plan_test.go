package drain

import (
	"fmt"
	"testing"

	"murder/cluster/moves/move"
	"murder/fsm"
	"murder/internal/mbox"
)

func TestEstimate(t *testing.T) {
	var p Preview
	for i := range 100 { // 100 GB from one backend to two
		p.Moves = append(p.Moves, move.Request{Name: mbox.Name(fmt.Sprint("user.u", i)), From: "old", To: mbox.Server(fmt.Sprint("new", i%2)), Size: 1e9})
	}
	for name, c := range map[string]struct {
		limits  fsm.JobLimits
		seconds float64
		windows int
	}{
		"no limit":        {fsm.JobLimits{}, 100, 0},
		"rate":            {fsm.JobLimits{Rate: 20e6}, 5000, 0},
		"ten in an hour":  {fsm.JobLimits{Rate: 20e6, Interval: 360_000}, 99 * 360, 0},
		"across midnight": {fsm.JobLimits{Rate: 20e6, WindowStart: 23*60 + 45, WindowEnd: 15}, 5000, 3},
	} {
		if p.estimate(c.limits); p.Seconds != c.seconds || p.Windows != c.windows {
			t.Errorf("%s: %v s in %d windows, want %v in %d", name, p.Seconds, p.Windows, c.seconds, c.windows)
		}
	}
}
