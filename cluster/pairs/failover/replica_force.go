package failover

import (
	"context"
	"fmt"

	"murder/cluster/admin"
	"murder/cluster/pairs/pairstatus"
	"murder/cluster/pairs/relay"
	"murder/cluster/pairs/replication"
	"murder/cluster/pairs/supervisor"
	"murder/cluster/peer/outcome"
	"murder/fsm"
	"murder/internal/mbox"
)

// forceReplica lets a backend replicate again although its replica has newer data.
func (s *Service) forceReplica(ctx context.Context, v *fsm.View, primary, replica mbox.Server, req Request) (Report, error) {
	if target, _ := relay.Target(v, primary); target != replica {
		return Report{}, outcome.Refuse("%s does not replicate to %s: repeat the command without --force", primary, replica)
	}
	lag := s.cfg.Status.LagOf(ctx, primary)
	if lag == nil || !lag.Restored {
		return Report{}, outcome.Refuse("%s is not known to have older data than %s, so --force has nothing to do: see murderctl backend check %[1]s", primary, replica)
	}

	r := Report{Status: pairstatus.Of(v, primary, nil), Applied: req.Apply, Plan: overwritePlan(primary, replica, lag.Ahead)}
	if !req.Apply {
		return r, nil
	}
	if err := replication.ResetCounter(ctx, s.host, &s.admin, primary, replica); err != nil {
		return Report{}, err
	}
	s.host.Audit(admin.SiteEvent{Kind: admin.EventBackend, Subject: string(primary), Text: "allowed to overwrite newer data on " + string(replica), By: req.By})
	return r, nil
}

func overwritePlan(backend, replica mbox.Server, ahead supervisor.Names) string {
	plan := fmt.Sprintf("%s will replicate to %s again, although it has older data.\n"+
		"WARNING: that can permanently delete newer mail and folders on %[2]s.\n", backend, replica)
	if ahead.Count > 0 {
		plan += fmt.Sprintf("Newer mail is in at least %s: %s.\n", admin.Count(ahead.Count, "mailbox"), ahead.First)
	}
	return plan + "To keep the newer data, run this instead: murderctl backend fail-over " + admin.ShellWord(backend)
}
