package failover

import (
	"context"
	"errors"
	"fmt"

	"murder/cluster/admin"
	"murder/cluster/backends"
	"murder/cluster/consensus/commit"
	"murder/fsm"
	"murder/internal/cyrussync"
)

// setReplica repeats all checks if the replica's record has changed meanwhile. Logins and the leader write it too.
func (s *Service) setReplica(ctx context.Context, req Request) (Report, error) {
	if req.Force {
		return s.forceReplica(ctx, req)
	}

	for {
		r, err := s.declare(ctx, req)
		if refused, ok := errors.AsType[*commit.RefusedError](err); !ok || refused.Refusal != fsm.RefusedChanged {
			return r, err
		}
	}
}

func (s *Service) declare(ctx context.Context, req Request) (Report, error) {
	_, primary, err := s.find(ctx, req.Backend)
	if err != nil {
		return Report{}, err
	}
	v, replica, err := s.find(ctx, req.Replica)
	if err != nil {
		return Report{}, err
	}
	if err := checkDeclare(v, primary.Name, replica.Name); err != nil {
		return Report{}, err
	}
	warning, err := s.checkSyncReplica(ctx, v, primary.Name, replica.Name)
	if err != nil {
		return Report{}, err
	}

	if err := s.admin.RememberReplication(ctx, primary.Name, replica.Name); err != nil {
		return Report{}, err
	}
	if v.Pair(replica.Name).State == fsm.PairSingle && autoWait(v, primary.Name, replica.Name) > 0 { // left by an earlier pair of these names
		if err := s.storeAuto(ctx, primary.Name, replica.Name, ""); err != nil {
			return Report{}, err
		}
	}
	if err := s.makeReplica(ctx, replica, primary.Name); err != nil {
		return Report{}, err
	}
	s.host.Log.Info("replica declared", "backend", primary.Name, "replica", replica.Name, "by", req.By)
	lines := s.cfg.Relay.Lines(primary.Name, replica.Name, false)
	return Report{Applied: true, Status: statusOf(s.host.State(), primary.Name, nil), Lines: &lines,
		Plan: warning + fmt.Sprintf("%s is the replica of %s. It gets no users, and its mailboxes count as copies.\n"+
			"Next, run murderctl backend join on %[1]s, and then on %[2]s. Or set them up by hand:\n"+
			"Add these lines on both servers, and restart Cyrus. On %[2]s, copy what exists already: %[4]s\n"+
			"Then run murderctl backend check %[2]s.\n\n%s", replica.Name, primary.Name, lines,
			admin.CyrusCommand("sync_client", "-L -A"))}, nil
}

func (s *Service) removeReplica(ctx context.Context, req Request) (Report, error) {
	v, primary, err := s.find(ctx, req.Backend)
	if err != nil {
		return Report{}, err
	}
	primary = recordOf(v, v.Active(primary.Name)) // it may be named by its replica, also after its own removal
	if backends.Unreplicated(v)[primary.Name] != "" {
		return s.waiveReplica(ctx, v, primary.Name, req)
	}
	if err := checkRemoveReplica(v, primary.Name); err != nil {
		return Report{}, err
	}

	replica := v.Pair(primary.Name).Partner
	r := Report{Status: statusOf(v, primary.Name, nil), Applied: req.Apply, Plan: fmt.Sprintf("%s becomes a drained backend, and %s can no longer fail over. "+
		"Each copy that %[1]s still has becomes a conflict.\nIf %[2]s replicates directly to it, end that first: %[3]s. "+
		"A sync log that is replayed later can delete users on %[1]s.", replica, primary.Name, cyrussync.StopReplication)}
	if lag := s.lagOf(ctx, primary.Name); lag != nil && lag.Ahead.Count > 0 {
		r.Plan += fmt.Sprintf("\nWARNING: %s has mail that %s lacks, in %s. If %[2]s was restored from a backup, fail over instead.",
			replica, primary.Name, lag.Ahead.First)
	}
	r.Plan += deferralWarning(v, primary.Name, primary.Name)
	if !req.Apply {
		return r, nil
	}
	if err := s.admin.WaiveReplica(ctx, primary.Name, replica); err != nil {
		return Report{}, err
	}
	s.host.Log.Warn("replica removed", "backend", primary.Name, "replica", replica, "by", req.By)
	return r, s.detachReplica(ctx, replica)
}
