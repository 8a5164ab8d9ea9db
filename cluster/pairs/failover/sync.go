package failover

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"murder/cluster/admin"
	"murder/cluster/backends"
	"murder/cluster/pairs/failover/decide"
	"murder/cluster/pairs/pairjob"
	"murder/cluster/pairs/pairstatus"
	"murder/cluster/pairs/relay"
	"murder/cluster/pairs/syncrep"
	"murder/cluster/peer/outcome"
	"murder/fsm"
	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
)

var syncModes = map[string]fsm.SyncMode{"off": fsm.SyncOff, "prefer": fsm.SyncPrefer, "require": fsm.SyncRequire}

// setSync changes the mode of the pair that a server belongs to. A stricter mode is tested first, so that it stops no mail.
func (s *Service) setSync(ctx context.Context, req Request) (Report, error) {
	mode, valid := syncModes[strings.ToLower(req.Sync)]
	if !valid {
		return Report{}, outcome.Refuse("%q is not a mode of replication: use off, prefer or require", req.Sync)
	}
	v, name, err := s.admin.Find(ctx, backends.Operation{Name: "synchronous replicas"}, req.Backend)
	if err != nil {
		return Report{}, err
	}

	backend := syncOwner(v, name)
	if stricter(mode, v.SyncMode(backend)) {
		if err := s.trySync(ctx, v, backend, mode); err != nil {
			return Report{}, outcome.Refuse("nothing was changed: %v", err)
		}
	}

	plan := describeMode(backend, mode) + describeDefaultFailover(v, backend, mode) + unprotectedWarning(s.cfg.Status.OfLeader(ctx, backend), mode)
	if err := s.noteSyncOff(ctx, v, backend, mode); err != nil {
		return Report{}, err
	}
	if err := s.updatePair(ctx, v, backend, func(b *fsm.Backend) { b.Sync, b.Policy.SyncChosen = mode, true }); err != nil {
		return Report{}, err
	}
	s.host.Log.Warn("synchronous replication set", "backend", backend, "mode", req.Sync, "by", req.By)
	return Report{Status: pairstatus.Of(s.host.State(), backend, nil), Applied: true, Plan: plan}, nil
}

// updatePair changes the record of a backend, and then that of its replica, which may take over meanwhile.
func (s *Service) updatePair(ctx context.Context, v *fsm.View, backend mbox.Server, change func(*fsm.Backend)) error {
	err := pairjob.Update(ctx, s.host, backend, change)
	if replica := v.Pair(backend).Replica(); err == nil && replica != "" {
		return pairjob.Update(ctx, s.host, replica, change)
	}
	return err
}

// syncOwner returns the server whose record has the mode for a server's users.
func syncOwner(v *fsm.View, server mbox.Server) mbox.Server { return v.Active(v.Serving(server)) }

func stricter(mode, than fsm.SyncMode) bool {
	return mode != than && (than == fsm.SyncOff || mode == fsm.SyncRequire)
}

// trySync returns why a mode would stop a backend's mail, and what to do about it, or nil.
func (s *Service) trySync(ctx context.Context, v *fsm.View, backend mbox.Server, mode fsm.SyncMode) error {
	replica, paired := relay.Target(v, backend)
	if !paired {
		return fmt.Errorf("%s is not an active backend with a replica: see murderctl backend replica list", backend)
	}

	for _, server := range []mbox.Server{backend, replica} { // the mode follows the users to the replica
		switch err := s.checkRelease(ctx, server); {
		case errors.Is(err, cyrusadmin.ErrNoBarriers):
			return fmt.Errorf("%w. Upgrade Cyrus there first", err)
		case err != nil:
			return fmt.Errorf("%s cannot be read: %w; run murderctl backend check %s", server, err, admin.ShellWord(server))
		}
	}

	err := s.cfg.Sync.Try(ctx, backend)
	if err == nil && mode == fsm.SyncRequire {
		err = s.cfg.Relay.CheckNoCache(ctx, backend)
	}
	return err
}

func (s *Service) checkRelease(ctx context.Context, server mbox.Server) error {
	c, err := s.admin.Dial(ctx, server)
	if err != nil {
		return err
	}
	defer c.Close()
	return c.CheckBarrierRelease(ctx)
}

// checkSyncReplica refuses a replica that is too old for its backend's mode. One that is down gets only a warning, because a
// server with copies must be declared before it starts.
func (s *Service) checkSyncReplica(ctx context.Context, v *fsm.View, backend, replica mbox.Server) (warning string, _ error) {
	if v.SyncMode(backend) == fsm.SyncOff {
		return "", nil
	}

	switch err := s.checkRelease(ctx, replica); {
	case errors.Is(err, cyrusadmin.ErrNoBarriers):
		return "", outcome.Refuse("nothing was changed: %v. Upgrade Cyrus there, or choose another server", err)
	case errors.Is(err, cyrusadmin.ErrTooOld):
		return "", outcome.Refuse("nothing was changed: %s: %v", replica, err)
	case err != nil:
		return fmt.Sprintf("WARNING: %v, and the version of %s cannot be read: %v. Repeat this command when it runs.\n", cyrusadmin.ErrNoBarriers, replica, err), nil
	}
	return "", nil
}

// releaseWarning blocks no failover: on an old replica, users can at least read their mail.
func releaseWarning(mode fsm.SyncMode, ready decide.Readiness) string {
	if mode == fsm.SyncOff || ready.NoBarriers == nil {
		return ""
	}

	effect := "its mail is not protected"
	if mode == fsm.SyncRequire {
		effect = "require defers all its mail"
	}
	return fmt.Sprintf("\nWARNING: %v. Until you upgrade it, %s, even with a new replica.", ready.NoBarriers, effect)
}

func describeMode(backend mbox.Server, mode fsm.SyncMode) string {
	switch mode {
	case fsm.SyncRequire:
		return fmt.Sprintf("Mail for %s is acknowledged once its replica has it.\nWithout a working replica, mail is deferred, also after a failover.", backend)
	case fsm.SyncPrefer:
		return fmt.Sprintf("Mail for %s is acknowledged once its replica has it.\nWithout a working replica, mail is still accepted, and doctor reports a problem.", backend)
	default:
		return fmt.Sprintf("Mail for %s is acknowledged before its replica has it. A lost disk can lose the latest messages.", backend)
	}
}

// describeDefaultFailover is empty unless a backend's automatic failover depends on its mode.
func describeDefaultFailover(v *fsm.View, backend mbox.Server, mode fsm.SyncMode) string {
	switch {
	case !pairjob.RecordOf(v, backend).Policy.DefaultFailover:
		return ""
	case mode == fsm.SyncOff:
		return "\nWith the mode off, it fails over only on your command."
	}
	return fmt.Sprintf("\nWhile it is protected, it fails over automatically after %d seconds.", decide.DefaultAutoSeconds)
}

// unprotectedWarning says why a mode that is being set does not protect the backend yet, or is empty.
func unprotectedWarning(before pairstatus.Status, mode fsm.SyncMode) string {
	reason := cmp.Or(before.RedundancyReason, before.UnprotectedReason)
	switch {
	case mode == fsm.SyncOff || reason == "" || before.SyncPending && !before.LacksReplica():
		return ""
	case mode == fsm.SyncRequire && before.Deferring:
		return fmt.Sprintf("\nWARNING: %s defers all mail now: %s. To accept mail without a second copy: %s",
			before.Backend, reason, syncrep.RelaxCommand(mbox.Server(before.Backend)))
	}
	return fmt.Sprintf("\nWARNING: %s is not protected now: %s. A lost disk can lose acknowledged mail; see murderctl doctor.", before.Backend, reason)
}

// deferralWarning is the part of a plan that leaves a server of backend's pair without a replica.
func deferralWarning(v *fsm.View, backend, survivor mbox.Server) string {
	if v.SyncMode(syncOwner(v, backend)) != fsm.SyncRequire {
		return ""
	}
	return fmt.Sprintf("\nWARNING: synchronous replication is required, so %s defers all mail while it has no working replica. To accept mail meanwhile: %s",
		survivor, syncrep.RelaxCommand(survivor))
}
