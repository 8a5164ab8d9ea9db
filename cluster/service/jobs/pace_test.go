package jobs

import (
	"sync/atomic"
	"testing"
	"time"

	"murder/fsm"
)

func TestPace(t *testing.T) {
	var percent atomic.Int32
	pace := func(fsm.JobItem) float64 { return float64(percent.Load()) / 100 }
	withCluster(t, Kind{Run: transfer, Pace: pace}, func(t *testing.T, c *soloCluster) {
		id := c.submit(fsm.JobLimits{Rate: 10}, "a") // 100 s at the full rate
		c.after(time.Hour, id, "running/1")
		c.must(c.Pause(t.Context(), id)) // a waiting item can still be stopped
		c.after(time.Second, id, "waiting/1")
		percent.Store(50)
		c.must(c.Resume(t.Context(), id))
		c.after(190*time.Second, id, "running/2")
		c.after(20*time.Second, id, "done/2")
	})
}
