package failover

import (
	"context"

	"murder/cluster/backends/health"
	"murder/internal/backendcheck"
	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
)

// closedSpool returns the test that shows that a backend opens no mailbox, if there is one. Once that has been found, the
// leader keeps testing by itself.
func (a *autopilot) closedSpool(ctx context.Context, backend mbox.Server) (test health.SpoolTest, closed bool) {
	if !a.cfg.Backends.Health.LastSpoolTest(backend).OpensNothing() {
		return test, false
	}
	test, err := a.cfg.Backends.Health.RecentSpoolTest(ctx, backend)
	return test, err == nil && test.OpensNothing()
}

// opensNothing is the last test before a server that greets is powered off without an operator.
func (s *Service) opensNothing(ctx context.Context, backend mbox.Server) bool {
	test, err := s.cfg.Backends.Health.TestSpool(ctx, backend)
	return err == nil && test.OpensNothing()
}

// spoolFault says why a replica could not store its users' mail, or is empty. It may close the connection.
func (s *Service) spoolFault(ctx context.Context, c *cyrusadmin.Client, replica mbox.Server) string {
	spool, err := backendcheck.TestSpool(ctx, c, s.cfg.Backends.Health.Sample(c.Namespace(), replica))
	switch {
	case err != nil:
		return "the spool of " + string(replica) + " cannot be tested: " + err.Error()
	case spool.Failing():
		return string(replica) + " is failing: " + health.DescribeSpool(s.host.State(), replica, spool, "")
	}
	return ""
}
