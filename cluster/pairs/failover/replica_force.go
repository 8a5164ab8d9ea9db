package failover

import (
	"context"
	"fmt"

	"murder/cluster/admin"
	"murder/cluster/pairs/relay"
	"murder/cluster/pairs/replication"
	"murder/cluster/peer/outcome"
	"murder/internal/mbox"
)

// forceReplica lets a backend replicate again although its replica has newer data.
func (s *Service) forceReplica(ctx context.Context, req Request) (Report, error) {
	_, primary, err := s.find(ctx, req.Backend)
	if err != nil {
		return Report{}, err
	}
	v, replica, err := s.find(ctx, req.Replica)
	if err != nil {
		return Report{}, err
	}
	if target, _ := relay.Target(v, primary.Name); target != replica.Name {
		return Report{}, outcome.Refuse("%s does not replicate to %s: repeat the command without --force", primary.Name, replica.Name)
	}
	lag := s.lagOf(ctx, primary.Name)
	if lag == nil || !lag.Restored {
		return Report{}, outcome.Refuse("%s is not known to have older data than %s, so --force has nothing to do: see murderctl backend check %[1]s", primary.Name, replica.Name)
	}

	r := Report{Status: statusOf(v, primary.Name, nil), Applied: req.Apply, Plan: overwritePlan(primary.Name, replica.Name, lag.Ahead)}
	if !req.Apply {
		return r, nil
	}
	if err := replication.ResetCounter(ctx, s.host, &s.admin, primary.Name, replica.Name); err != nil {
		return Report{}, err
	}
	s.host.Audit(admin.SiteEvent{Kind: admin.EventBackend, Subject: string(primary.Name), Text: "allowed to overwrite newer data on " + string(replica.Name), By: req.By})
	return r, nil
}

func overwritePlan(backend, replica mbox.Server, ahead replication.Names) string {
	plan := fmt.Sprintf("%s will replicate to %s again, although it has older data.\n"+
		"WARNING: that can permanently delete newer mail and folders on %[2]s.\n", backend, replica)
	if ahead.Count > 0 {
		plan += fmt.Sprintf("Newer mail is in at least %s: %s.\n", admin.Count(ahead.Count, "mailbox"), ahead.First)
	}
	return plan + "To keep the newer data, run this instead: murderctl backend fail-over " + admin.ShellWord(backend)
}
