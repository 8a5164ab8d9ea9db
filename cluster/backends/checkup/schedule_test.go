package checkup

import (
	"slices"
	"testing"
	"testing/synctest"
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
		var p schedule
		turn := health.Turn{Began: now.Add(-c.after), Pace: 1}
		s := situation{turn: turn, last: watched{at: turn.Began, interval: watchEvery, glance: true}, states: []backend.State{c.state},
			lookout: health.Lookout{Self: c.lookout, Frontends: 20}, routine: !c.off}
		p.notice(s, now)
		if got := p.due(s, now); got != c.want {
			t.Errorf("%s: got %d, want %d", name, got, c.want)
		}
	}
}

func TestSuspicionsAreTestedEverLessOften(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var p schedule
		var starts []float64
		began := time.Now()
		s := situation{turn: health.Turn{Began: began, Pace: 1}, last: watched{at: began, interval: watchEvery, glance: true}}
		for time.Since(began) < 80*time.Second {
			time.Sleep(health.Tick)
			now := time.Now()
			s.states = []backend.State{{SuspectAt: now}}
			p.notice(s, now)
			if test := p.due(s, now); test != noTest {
				p.start(test, s, now)
				s.turn.Began, starts = now, append(starts, now.Sub(began).Seconds())
			}
		}

		if !slices.Equal(starts, []float64{0.25, 3.25, 9.25, 21.25, 45.25, 75.25}) || p.next.kind != glanceTest || !p.next.announce {
			t.Errorf("tests after %v s, the last %+v", starts, p.next)
		}
	})
}
