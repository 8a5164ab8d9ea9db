package failover

import (
	"context"
	"time"

	"murder/cluster/backends"
	"murder/cluster/backends/health"
	"murder/cluster/pairs/failover/decide"
	"murder/internal/backendcheck"
	"murder/internal/cyrusadmin"
	"murder/internal/cyrussync"
	"murder/internal/mbox"
)

// usableLimit keeps a dead replica from using up the time of a command that only warns about it.
const usableLimit = 5 * time.Second

// closedSpool returns the test that shows that a backend opens no mailbox, if there is one. Once that has been found, the
// leader keeps testing by itself.
func (a *autopilot) closedSpool(ctx context.Context) (test health.SpoolTest, closed bool) {
	if !a.cfg.Backends.Health.LastSpoolTest(a.Backend).OpensNothing() {
		return test, false
	}
	test, err := a.cfg.Backends.Health.RecentSpoolTest(ctx, a.Backend)
	return test, err == nil && test.OpensNothing()
}

// lastClosed records a test of the replica, and returns when such a test last found a partition on which no mailbox opens.
func (a *autopilot) lastClosed(spool backendcheck.Spool) time.Time {
	hasNone := len(spool) > 0 && len(spool.In(backendcheck.PartitionUntested)) == len(spool)
	if len(spool.Unopenable()) > 0 || hasNone {
		a.closed.Store(a.Replica, a.host.Now())
	}

	stored, _ := a.closed.Load(a.Replica)
	last, _ := stored.(time.Time)
	return last
}

// opensNothing is the last test before a server that greets is powered off without an operator. It may already be fenced.
func (s *Service) opensNothing(ctx context.Context, backend mbox.Server) bool {
	ctx, cancel := context.WithTimeout(ctx, decide.DecisionLife/2)
	defer cancel()
	test, err := s.cfg.Backends.Health.TestSpool(ctx, backend)
	return err == nil && test.OpensNothing()
}

// whyUnusable says why users could not write on a replica, or is empty. With readonly or replicaonly it replicates as usual,
// so only the outage would show that.
func (s *Service) whyUnusable(ctx context.Context, replica mbox.Server) string {
	ctx, cancel := context.WithTimeout(ctx, usableLimit)
	defer cancel()
	c, err := s.admin.Dial(ctx, replica)
	if err != nil {
		return err.Error()
	}
	defer c.Close()

	if fault := s.spoolFault(ctx, c, replica); fault != "" { // the next test would write below the mount point
		return fault
	}
	if err := backends.CheckWritable(ctx, c, cyrussync.ProbePrefix+"auto"); err != nil {
		return "the replica " + string(replica) + ": " + err.Error()
	}
	return ""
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
