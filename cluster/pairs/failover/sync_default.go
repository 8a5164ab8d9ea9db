package failover

import (
	"context"
	"errors"
	"fmt"
	"time"

	"murder/cluster/admin"
	"murder/cluster/pairs/pairjob"
	"murder/cluster/pairs/replication"
	"murder/cluster/pairs/supervisor"
	"murder/fsm"
	"murder/internal/sleep"
)

// retrySyncEvery spaces out the tests of a pair that cannot be synchronous. Each logs in at both servers.
const retrySyncEvery = 5 * time.Second

// registerDefaultSync adds the leader's worker that sets the mode prefer, unless an operator has chosen a mode.
func (s *Service) registerDefaultSync() {
	worker := &supervisor.Worker[supervisor.Assignment]{
		Needed: func(v *fsm.View, roles supervisor.Roles) bool {
			return v.ClusterVersion() >= fsm.Version8 && v.SyncPending(roles.Backend)
		},
		Start: func(a *supervisor.Assignment) *supervisor.Assignment {
			a.Go(func(ctx context.Context) { s.awaitDefaultSync(ctx, a) })
			return a
		},
		Forget: func(f *supervisor.Facts) { f.StaysOff = nil },
	}
	worker.Register(s.cfg.Pairs)
}

func (s *Service) awaitDefaultSync(ctx context.Context, a *supervisor.Assignment) {
	for pause := autoEvery; sleep.For(ctx, pause); {
		err := s.setDefaultSync(ctx, a.Facts())
		a.Report(func(f *supervisor.Facts) { f.StaysOff = err })

		pause = autoEvery
		if err != nil {
			pause = retrySyncEvery
		}
	}
}

// setDefaultSync returns what an operator must change first. It waits for the first copy, in which sync_client locks each user
// for as long as that takes (sync_support.c, sync_do_user): mail for that user would hold up all barriers.
func (s *Service) setDefaultSync(ctx context.Context, f supervisor.Facts) error {
	v, backend := s.host.State(), f.Backend
	_, switching := v.SwitchoverOf(backend)
	switch {
	case !v.SyncPending(backend), switching, f.Lag == nil, !f.Lag.Responds(), !f.Lag.Known():
		return nil
	case f.Lag.Route == replication.RouteDirect:
		return errors.New("it does not replicate through the relay: use the lines that " +
			admin.Suggest("backend replica set", backend, "--on", admin.ShellWord(v.Pair(backend).Partner)) + " prints")
	}
	if err := s.trySync(ctx, v, backend, fsm.SyncPrefer); err != nil {
		return err
	}

	v = s.host.State()
	if !v.SyncPending(backend) {
		return nil
	}
	b := pairjob.RecordOf(v, backend) // its index makes an operator's choice win
	b.Sync = fsm.SyncPrefer
	if err := s.host.Propose(ctx, fsm.PutBackend{Backend: b}); err != nil && s.host.State().SyncPending(backend) {
		return fmt.Errorf("the leader could not store the mode: %w", err)
	}
	s.host.Audit(admin.SiteEvent{Kind: admin.EventBackend, Subject: string(backend), Text: "has the default mode of replication, prefer"})
	return nil
}
