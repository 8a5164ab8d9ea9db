package checkup

import (
	"cmp"
	"context"
	"time"

	"murder/cluster/backends/health"
	"murder/internal/backend"
	"murder/internal/mbox"
)

// A backend's lookout tests POP3 and ManageSieve on a separate schedule, so that they never delay a test of IMAP.

// optionalEvery is just below the interval of health's probes, which these tests therefore replace.
const optionalEvery = 44 * time.Second

// optional returns those of POP3 and ManageSieve that work. A slow one is left to health's probes, which back off.
func (s situation) optional() (working []backend.Service) {
	for _, st := range s.states {
		_, tested := s.last.verdicts[st.Service]
		if tested && (st.Service == backend.POP3 || st.Service == backend.Sieve) && st.Usable() && st.Delay == 0 {
			working = append(working, st.Service)
		}
	}
	return working
}

// optionalDue reports whether to test them now.
func (s situation) optionalDue(now time.Time) bool {
	watching := s.routine && s.lookout.Self && s.last.glance && !s.last.down
	return watching && now.Sub(cmp.Or(s.turn.Began, s.turn.Added)) >= optionalEvery && len(s.optional()) > 0
}

func (s *Service) optionalDue(server mbox.Server, f *Frontend, slot *health.Slot[struct{}]) bool {
	return s.situation(server, f, slot.Turn).optionalDue(time.Now())
}

// tryOptional leaves the verdict on a failure to a whole test.
func (s *Service) tryOptional(ctx context.Context, server mbox.Server, f *Frontend, slot *health.Slot[struct{}]) {
	s.mu.Lock()
	services := s.situation(server, f, slot.Turn).optional()
	s.mu.Unlock()

	target := s.target(f, server)
	target.Quiet = true
	inParallel(len(services), func(i int) {
		if target.AcceptsLogin(f.Backends.Probing(ctx), services[i]) {
			return
		}

		s.mu.Lock()
		defer s.mu.Unlock()
		if tests := s.tests.Slots[server]; tests != nil {
			tests.State.again = time.Now()
		}
	})
}
