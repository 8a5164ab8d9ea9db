package checkup

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"murder/cluster/backends/health"
	"murder/internal/backendcheck"
	"murder/internal/mbox"
)

// spoolCheck is the coordinator's test of a spool. Its result is not kept, because health reports it until the repair.
type spoolCheck struct {
	backendcheck.Spool
	err error
}

func (s *Service) checkSpool(ctx context.Context, server mbox.Server) spoolCheck {
	test, err := s.cfg.Backends.Health.TestSpool(ctx, server)
	return spoolCheck{test.Spool, err}
}

// spoolResults joins the test with what the frontends' clients have met.
func (s *Service) spoolResults(server mbox.Server, c spoolCheck, replies []testReply) []backendcheck.Result {
	var reply, fault string
	for _, r := range replies {
		reply, fault = cmp.Or(reply, r.SpoolReply), cmp.Or(fault, r.SpoolFault)
	}

	r := backendcheck.Result{Check: "spool"}
	switch working := c.In(backendcheck.PartitionWorks); {
	case c.Failing():
		r.Status, r.Detail = backendcheck.Problem, health.DescribeSpool(s.host.State(), server, c.Spool, reply)
	case len(c.Spool) == 0 && fault != "":
		r.Status, r.Detail = backendcheck.Problem, fault
	case c.err != nil:
		r.Status, r.Detail = backendcheck.Skipped, fmt.Sprintf("the test did not finish: %q", c.err)
	case len(c.Spool) == 0:
		return nil
	case len(working) == 0 && s.host.State().Pair(server).Primary() != "":
		r.Status, r.Detail = backendcheck.Skipped, "the replica has none of the mailboxes sampled from its backend, as before the first copy"
	case len(working) == 0:
		r.Status, r.Detail = backendcheck.Skipped, "the server lists none of the sampled mailboxes"
	default:
		r.Status, r.Detail = backendcheck.OK, "mailboxes open, and mail can be stored, on partition "+strings.Join(working, ", ")
	}
	return []backendcheck.Result{r}
}
