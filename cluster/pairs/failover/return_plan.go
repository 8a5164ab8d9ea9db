package failover

import (
	"context"
	"fmt"

	"murder/cluster/admin"
	"murder/cluster/pairs/failover/decide"
	"murder/cluster/pairs/pairjob"
	"murder/cluster/pairs/pairstatus"
	"murder/cluster/pairs/recovery"
	"murder/cluster/pairs/replication"
	"murder/internal/cyrussync"
)

func (s *Service) planReturn(ctx context.Context, req Request) (Report, error) {
	v, backend, err := s.find(ctx, req.Backend)
	if err != nil {
		return Report{}, err
	}
	r := Report{Status: pairstatus.Of(v, backend, nil)}
	job := pairjob.Params{Backend: backend, Discard: req.Discard, Rejoin: req.Rejoin, Restore: req.RestoreMissing, SpoolLost: req.SpoolLost}
	if err := decide.CheckReturn(v, job); err != nil {
		return r, err
	}

	pair := v.Pair(backend)
	if decide.NeverSwitched(v, pair) {
		r.Plan = fmt.Sprintf("No mailbox has switched to %s. The fence is lifted, and %s serves its users again.", pair.Partner, backend)
	} else {
		if !replication.Last(v, backend, pair.Partner).Relayed { // a pair that uses the relay needs those settings after a rejoin
			r.Plan = fmt.Sprintf("If %s replicates directly and not through the cluster, end that first, or it overwrites newer changes on %s: %s.\n",
				backend, pair.Partner, cyrussync.StopReplication)
		}
		r.Plan += fmt.Sprintf("%s must run for the return, but serves no user. Each message that only it has is appended where the user is now.", backend)
		if r.Missing > 0 {
			r.Plan += fmt.Sprintf("\nThe %s that the replica lacked will be copied: %s", admin.Count(r.Missing, "mailbox"), admin.Examples(r.MissingNames, r.Missing))
		}
		if req.RestoreMissing {
			r.Plan += fmt.Sprintf("\nMailboxes that other backends have lost are copied too, as %s had them at its failover: later mail is absent, "+
				"and deleted mail is back. If their own data can be mounted or restored, do that instead.", backend)
		}
		if req.SpoolLost {
			r.Plan += fmt.Sprintf("\nMail that only the lost spool of %s had is given up, and mailboxes that the replica lacked come back empty. "+
				"If that spool can be mounted or restored, do that instead.", backend)
		}
		if req.Rejoin {
			r.Plan += fmt.Sprintf("\nThen %s gets the state of %s, and becomes its replica. Its unreplicated flag changes are undone.", backend, pair.Partner)
		}
		if req.Rejoin && r.Missing == 0 {
			r.Plan += "\nIf that server is lost or reinstalled, run this instead: " + admin.Sentence(recovery.StepsIfLost(v, backend)) + "."
		}
		if req.Discard {
			r.Plan += fmt.Sprintf("\nThen the recovered users are deleted from %s permanently. Once it is empty, it becomes a drained backend.", backend)
		}
		if why := s.StalledReturn(ctx, pair.Partner); why != "" {
			r.Plan += "\nWARNING: " + why + "."
		}
	}
	if !req.Apply {
		r.Kept = recovery.LastKept(ctx, s.host, v, backend)
		return r, nil
	}
	return s.submit(ctx, r, pairjob.KindReturn, job, req.By)
}
