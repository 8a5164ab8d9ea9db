package switchover

import (
	"context"
	"errors"
	"fmt"

	"murder/cluster/backends/health"
	"murder/cluster/pairs/replication"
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

// checkFiles has its own connection, because the test may close it.
func (s *Service) checkFiles(ctx context.Context, replica mbox.Server) error {
	c, err := s.admin.Dial(ctx, replica)
	if err != nil {
		return fmt.Errorf("%s: %w", replica, err)
	}
	defer c.Close()

	if fault := replication.MissingFiles(ctx, s.host.Log, s.cfg.Backends.Health, c); fault != "" {
		return errors.New(fault)
	}
	return nil
}

// awaitFileCheck waits for the check that follows a restart, because the new pair would not know of that.
func (s *Service) awaitFileCheck(ctx context.Context, backend, replica mbox.Server) error {
	ctx, cancel := context.WithTimeout(ctx, readyLimit)
	defer cancel()
	for {
		changed, v := s.host.Changed(), s.host.State()
		if !replication.Last(v, backend, replica).Unchecked {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return errors.New("the message files are still being checked after a restart: see murderctl backend replica list")
		}
	}
}
