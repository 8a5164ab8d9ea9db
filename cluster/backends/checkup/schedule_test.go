package checkup

import (
	"testing"
	"time"

	"murder/cluster/backends/health"
	"murder/internal/backend"
)

func TestWhenABackendIsTested(t *testing.T) {
	now := time.Now()
	failed := backend.Fault{Reason: "untrusted certificate", At: now}
	for name, c := range map[string]struct {
		after        time.Duration
		lookout, off bool
		state        backend.State
		want         testKind
	}{
		"the lookout, too early":           {after: 44 * time.Second, lookout: true},
		"the lookout":                      {after: 45 * time.Second, lookout: true, want: glanceTest},
		"another frontend, too early":      {after: 199 * time.Minute},
		"another frontend":                 {after: 200 * time.Minute, want: wholeTest},
		"probes are off":                   {after: 24 * time.Hour, lookout: true, off: true},
		"a client's login has failed":      {after: 3 * time.Second, off: true, state: backend.State{Fault: failed}, want: wholeTest},
		"just after a test":                {after: time.Second, state: backend.State{Fault: failed}},
		"a user was refused":               {after: time.Second, state: backend.State{SuspectAt: now}, want: glanceTest},
		"a problem, though probes are off": {after: 30 * time.Second, off: true, state: backend.State{Problem: failed}, want: wholeTest},
	} {
		p := schedule{began: now.Add(-c.after), pace: 1}
		s := situation{last: watched{at: p.began, interval: watchEvery, glance: true}, states: []backend.State{c.state},
			lookout: health.Lookout{Self: c.lookout, Frontends: 20}, routine: !c.off}
		p.notice(s, now)
		if got := p.due(s, now); got != c.want {
			t.Errorf("%s: got %d, want %d", name, got, c.want)
		}
	}
}
