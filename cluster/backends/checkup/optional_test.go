package checkup

import (
	"testing"
	"time"

	"murder/cluster/backends/health"
	"murder/internal/backend"
	"murder/internal/backendcheck"
)

func TestWhenOptionalServicesAreTested(t *testing.T) {
	now := time.Now()
	for name, c := range map[string]struct {
		change      func(*schedule, *situation)
		due, asSelf bool
	}{
		"the lookout":        {func(*schedule, *situation) {}, true, true},
		"too early":          {func(_ *schedule, s *situation) { s.turn.Began = now }, false, true},
		"a new backend":      {func(_ *schedule, s *situation) { s.turn.Added = now }, false, true},
		"another frontend":   {func(_ *schedule, s *situation) { s.lookout.Self = false }, false, true},
		"probes are off":     {func(_ *schedule, s *situation) { s.routine = false }, false, true},
		"a slow service":     {func(_ *schedule, s *situation) { s.states[0].Delay = 3 * time.Second }, false, false},
		"an absent service":  {func(_ *schedule, s *situation) { s.last.verdicts = nil }, false, false},
		"a user was refused": {func(p *schedule, _ *situation) { p.suspect = true }, true, false},
	} {
		var p schedule
		s := situation{last: watched{glance: true, verdicts: map[backend.Service]backendcheck.Result{backend.Sieve: {}}},
			states: []backend.State{{Service: backend.Sieve}}, lookout: health.Lookout{Self: true}, routine: true,
			turn: health.Turn{Added: now.Add(-optionalEvery)}}
		c.change(&p, &s)
		if due := s.optionalDue(now); due != c.due || p.asSelf(s) != c.asSelf {
			t.Errorf("%s: due is %t, asSelf is %t", name, due, p.asSelf(s))
		}
	}
}
