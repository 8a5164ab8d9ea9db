package move

import (
	"testing"
	"time"
)

func TestSlowBackend(t *testing.T) {
	const ms = time.Millisecond
	var r responseTimes
	now := time.Unix(0, 0)
	for _, step := range []struct {
		what   string
		logins int
		took   time.Duration
		want   float64
	}{
		{"a quiet backend", 5, 10 * ms, 1},
		{"nine times as slow, but still quick", 5, 90 * ms, 1},
		{"one outlier", 1, 5000 * ms, 1},
		{"slow twice", 1, 400 * ms, 0.5},
		{"slow for a minute", 6, 400 * ms, 0},
		{"recovered", 2, 20 * ms, 1},
		{"slow for 50 minutes", 300, 400 * ms, 0},
		{"slow for more than an hour", 70, 400 * ms, 1},
		{"less than three times that", 10, 1100 * ms, 1},
	} {
		for range step.logins {
			now = now.Add(paceInterval)
			r.add(now, step.took)
		}
		if got := r.factor(now); got != step.want {
			t.Errorf("%s: the factor is %v, want %v", step.what, got, step.want)
		}
	}
}
