package failover

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"murder/cluster/admin"
	"murder/cluster/backends"
	"murder/cluster/consensus/commit"
	"murder/cluster/pairs/failover/decide"
	"murder/cluster/pairs/pairjob"
	"murder/cluster/pairs/pairstatus"
	"murder/fsm"
	"murder/internal/cyrussync"
	"murder/internal/mbox"
)

// setReplica repeats all checks if the replica's record has changed meanwhile. Logins and the leader write it too.
func (s *Service) setReplica(ctx context.Context, req Request) (Report, error) {
	for {
		_, primary, err := s.find(ctx, req.Backend)
		if err != nil {
			return Report{}, err
		}
		v, replica, err := s.find(ctx, req.Replica)
		if err != nil {
			return Report{}, err
		}
		if req.Force {
			return s.forceReplica(ctx, v, primary, replica, req)
		}

		r, err := s.declare(ctx, v, primary, replica, req)
		if refused, ok := errors.AsType[*commit.RefusedError](err); !ok || refused.Refusal != fsm.RefusedChanged {
			return r, err
		}
	}
}

func (s *Service) declare(ctx context.Context, v *fsm.View, primary, replica mbox.Server, req Request) (Report, error) {
	if err := decide.CheckDeclare(v, primary, replica); err != nil {
		return Report{}, err
	}
	warning, err := s.checkSyncReplica(ctx, v, primary, replica)
	if err != nil {
		return Report{}, err
	}

	if v.ClusterVersion() >= fsm.Version8 && !backends.HasHadReplica(v, primary) { // replacing a server makes no new pair
		if err := pairjob.Update(ctx, s.host, primary, func(b *fsm.Backend) { b.Policy.DefaultFailover = true }); err != nil {
			return Report{}, err
		}
	}
	if err := s.admin.RememberReplication(ctx, primary, replica); err != nil {
		return Report{}, err
	}
	if v.Pair(replica).State == fsm.PairSingle && decide.AutoWait(v, primary, replica) > 0 { // left by an earlier pair of these names
		if err := s.storeAuto(ctx, primary, replica, ""); err != nil {
			return Report{}, err
		}
	}
	if err := pairjob.MakeReplica(ctx, s.host, pairjob.RecordOf(v, replica), primary); err != nil {
		return Report{}, err
	}
	s.host.Log.Info("replica declared", "backend", primary, "replica", replica, "by", req.By)
	lines := s.cfg.Relay.Lines(primary, replica, false)
	return Report{Applied: true, Status: pairstatus.Of(s.host.State(), primary, nil), Lines: &lines,
		Plan: warning + fmt.Sprintf("%s is the replica of %s. It gets no users, and its mailboxes count as copies.\n%[5]s\n"+
			"Next, run murderctl backend join on %[1]s, and then on %[2]s. Or set them up by hand:\n"+
			"Add these lines on both servers, and restart Cyrus. On %[2]s, copy what exists already: %[4]s\n"+
			"Then run murderctl backend check %[2]s.\n\n%s", replica, primary, lines,
			admin.CyrusCommand("sync_client", "-L -A"), describeProtection(s.host.State(), primary))}, nil
}

// describeProtection says what a pair that has just been declared will get.
func describeProtection(v *fsm.View, backend mbox.Server) string {
	mode := v.SyncMode(backend)
	text := fmt.Sprintf("%s keeps its mode of replication, %s.", backend, cmp.Or(mode, "off"))
	if v.SyncPending(backend) {
		mode, text = fsm.SyncPrefer, "The pair gets the mode prefer once the replica is current, and any upgrade is finalized."
	}
	return text + describeDefaultFailover(v, backend, mode)
}

func (s *Service) removeReplica(ctx context.Context, req Request) (Report, error) {
	v, primary, err := s.find(ctx, req.Backend)
	if err != nil {
		return Report{}, err
	}
	primary = v.Active(primary) // it may be named by its replica, also after its own removal
	if backends.Unreplicated(v)[primary] != "" {
		return s.waiveReplica(ctx, v, primary, req)
	}
	if err := decide.CheckRemoveReplica(v, primary); err != nil {
		return Report{}, err
	}

	replica := v.Pair(primary).Partner
	r := Report{Status: pairstatus.Of(v, primary, nil), Applied: req.Apply, Plan: fmt.Sprintf("%s becomes a drained backend, and %s can no longer fail over. "+
		"Each copy that %[1]s still has becomes a conflict.\nIf %[2]s replicates directly to it, end that first: %[3]s. "+
		"A sync log that is replayed later can delete users on %[1]s.", replica, primary, cyrussync.StopReplication)}
	if lag := s.cfg.Status.LagOf(ctx, primary); lag != nil && lag.Ahead.Count > 0 {
		r.Plan += fmt.Sprintf("\nWARNING: %s has mail that %s lacks, in %s. If %[2]s was restored from a backup, fail over instead.",
			replica, primary, lag.Ahead.First)
	}
	r.Plan += deferralWarning(v, primary, primary)
	if !req.Apply {
		return r, nil
	}
	if err := s.admin.WaiveReplica(ctx, primary, replica); err != nil {
		return Report{}, err
	}
	s.host.Log.Warn("replica removed", "backend", primary, "replica", replica, "by", req.By)
	return r, pairjob.DetachReplica(ctx, s.host, replica)
}
