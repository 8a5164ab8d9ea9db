package handover

import (
	"testing"
	"time"
)

// simulate records flushes of one duration for a period, and returns the latency at its end.
func simulate(d *diskProbe, flush, period time.Duration) time.Duration {
	now := time.Now()
	end := now.Add(period)
	for ; now.Before(end); now = now.Add(max(flush, probeInterval)) {
		d.begin(now)
		if !now.Add(flush).After(end) {
			d.end(now.Add(flush))
		}
	}
	return d.latency(end)
}

func TestSlowDiskIsFoundAndCleared(t *testing.T) {
	for _, flush := range []time.Duration{slowFlush, 900 * time.Millisecond, 1900 * time.Millisecond, 4 * time.Second, 7 * time.Second, time.Hour} {
		var d diskProbe
		simulate(&d, time.Millisecond, time.Minute)
		if got := simulate(&d, flush, 14*time.Second); got < slowFlush {
			t.Errorf("flushes of %s: latency %s", flush, got)
		}
		if got := simulate(&d, time.Millisecond, 5*time.Second); got != time.Millisecond {
			t.Errorf("after flushes of %s: latency %s", flush, got)
		}
	}
}

func TestOneStallIsNoSlowDisk(t *testing.T) {
	var d diskProbe
	if got := simulate(&d, time.Minute, time.Minute); got >= slowFlush {
		t.Errorf("latency %s", got)
	}
}
