package checkup

import (
	"context"
	"time"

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

// optionalDue returns the services to test now.
func (p *schedule) optionalDue(s situation, now time.Time) []backend.Service {
	if p.optionalRunning || !s.routine || !s.lookout.Self || !s.last.glance || s.last.down || now.Sub(p.optionalBegan) < optionalEvery {
		return nil
	}
	return s.optional()
}

// tryOptional leaves the verdict on a failure to a whole test.
func (s *Service) tryOptional(ctx context.Context, f *Frontend, server mbox.Server, plan *schedule, services []backend.Service) {
	target := s.target(f, server)
	target.Quiet = true
	inParallel(len(services), func(i int) {
		if target.AcceptsLogin(f.Backends.Probing(ctx), services[i]) {
			return
		}

		s.mu.Lock()
		defer s.mu.Unlock()
		plan.again = time.Now()
	})

	s.mu.Lock()
	defer s.mu.Unlock()
	plan.optionalRunning = false
}
