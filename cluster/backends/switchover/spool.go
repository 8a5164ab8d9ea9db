package switchover

import (
	"context"
	"fmt"

	"murder/cluster/backends/health"
	"murder/internal/mbox"
)

// checkSpools fails if the replica cannot store mail, or the backend's mailboxes do not open. Those would seem to differ
// from their copies. A backend that is only full can be switched over.
func (s *Service) checkSpools(ctx context.Context, from, to mbox.Server) error {
	for _, server := range []mbox.Server{to, from} {
		test, err := s.cfg.Backends.Health.TestSpool(ctx, server)
		switch {
		case err != nil:
			return fmt.Errorf("%s: %w", server, err)
		case len(test.Unopenable()) > 0, server == to && test.Failing():
			return fmt.Errorf("%s is failing: %s", server, health.DescribeSpool(s.host.State(), server, test.Spool, ""))
		}
	}
	return nil
}
