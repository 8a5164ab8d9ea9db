package failover

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"murder/cluster/admin"
	"murder/cluster/pairs/failover/decide"
	"murder/cluster/pairs/pairjob"
	"murder/cluster/pairs/replication"
	"murder/cluster/pairs/supervisor"
	"murder/cluster/peer/identity"
	"murder/cluster/service"
	"murder/fsm"
	"murder/internal/sleep"
)

const (
	autoEvery = 250 * time.Millisecond
	// maxAutoPause limits the time between two looks at a backend whose failover is refused.
	maxAutoPause = 5 * time.Second
)

// autopilot is the leader's worker that starts a backend's automatic failover, and the return that follows it.
type autopilot struct {
	*Service
	*supervisor.Assignment
}

func (s *Service) registerAuto() {
	s.host.Register(service.Service{Name: "automatic-failover", Findings: s.explainAuto})

	worker := &supervisor.Worker[autopilot]{
		Needed: needsAutopilot,
		Start: func(assigned *supervisor.Assignment) *autopilot {
			a := &autopilot{Service: s, Assignment: assigned}
			a.Go(a.run)
			return a
		},
		Forget: func(f *supervisor.Facts) { f.Blocked = nil },
	}
	worker.Register(s.cfg.Pairs)
}

// needsAutopilot is true for a backend that may need a failover or a return. It stays true during a failover, which could
// otherwise end the worker that is submitting it.
func needsAutopilot(v *fsm.View, roles supervisor.Roles) bool {
	if roles.Replica == "" {
		return v.Fenced(roles.Backend)
	}
	return decide.AutoWait(v, roles.Backend, roles.Replica) > 0
}

func (a *autopilot) run(ctx context.Context) {
	for pause := autoEvery; sleep.For(ctx, pause); {
		attend := a.consider
		if a.Replica == "" {
			attend = a.startReturn
		}
		err := attend(ctx)
		a.Report(func(f *supervisor.Facts) { f.Blocked = err })

		pause = autoEvery
		if err != nil { // each refusal has cost a query of all nodes
			pause += min(autoEvery*time.Duration(len(a.blocked())), maxAutoPause)
		}
	}
}

func (s *Service) blocked() []supervisor.Facts {
	return slices.DeleteFunc(slices.Collect(s.cfg.Pairs.All), func(f supervisor.Facts) bool { return f.Blocked == nil })
}

func (s *Service) explainAuto() []admin.Finding {
	list := s.checkFenceExec()
	for _, f := range s.blocked() {
		backend := f.Backend
		fault := "it does not respond to the leader"
		if s.cfg.Backends.Health.LastSpoolTest(backend).OpensNothing() {
			fault = "it opens no mailbox"
		}
		list = append(list, admin.Finding{Level: admin.LevelProblem, Kind: "replica", Subject: string(backend),
			Detail: fault + ", and does not fail over automatically: " + f.Blocked.Error(), PartOf: string(backend),
			Diagnosis: admin.Diagnose("failover-blocked", string(backend)+" does not fail over automatically",
				admin.Do("repair it"),
				admin.Run(admin.Suggest("backend fail-over", backend)).When("or see the plan of a failover"))})
	}
	return list
}

// checkFenceExec runs on every coordinator, because any of them may have to power a backend off.
func (s *Service) checkFenceExec() []admin.Finding {
	if s.host.Role != identity.Coordinator || !s.host.Member() || len(s.cfg.FenceExec()) > 0 {
		return nil
	}
	v := s.host.State()
	for backend, replica := range v.Replicas {
		if decide.AutoFence(v, backend, replica) == decide.FenceRequired {
			return []admin.Finding{{Level: admin.LevelProblem, Kind: "replica", Subject: string(backend),
				Detail: "its automatic failover can fail: failover.fence_exec is not set on " + s.host.ID,
				Diagnosis: admin.Diagnose("no-fence-program", "The automatic failover of "+string(backend)+" can fail",
					admin.Do("set it, and reload").On(s.host.ID).Run("systemctl reload murderd"),
					admin.Do("see the plan of a test, which powers the replica off").On(s.host.ID).
						Run(admin.Suggest("backend test-fence", replica)))}}
		}
	}
	return nil
}

// consider starts a backend's failover if that is due, or returns what prevents it.
func (a *autopilot) consider(ctx context.Context) error {
	v, backend, replica := a.host.State(), a.Backend, a.Replica
	o := decide.Outage{Wait: decide.AutoWait(v, backend, replica), Replica: replica, Recorded: decide.IsRecorded(v, backend)}
	if o.Wait == 0 || v.Pair(replica).Primary() != backend || isBeingReplaced(v, backend) || !a.observe(ctx, v, &o) {
		return nil
	}
	if err := a.cfg.Monitor.AwaitStored(ctx, backend); err != nil {
		return err
	}

	v, o.Now = a.host.State(), a.host.Now()
	it, _ := v.OpenJobItem(pairjob.ItemName(backend))
	p := replication.Last(v, backend, replica)
	o.Progress = decide.Progress{Time: p.Time, Seen: p.Seen, Closed: p.Closed, Relayed: p.Relayed, Diverged: p.Diverged, MaxUnobserved: replication.MaxUnobserved}
	o.Last = decide.LastAttempts(v, backend, replica)
	o.ReplicaContacts, _ = a.cfg.Backends.Health.Contacts(ctx, replica, a.absentNodes(&o)...)
	verdict, err := a.cfg.Sync.Judge(ctx, backend)
	if err != nil {
		return err
	}
	o.Recorded, o.Unprotected = verdict != nil, objectionOf(verdict)
	if err := o.Obstacle(); err != nil && it.State == fsm.ItemFailed {
		return fmt.Errorf("%w; the last attempt: %s", err, it.Error)
	} else if err != nil {
		return err
	}

	if planned, ok := v.SwitchoverOf(backend); ok { // it cannot succeed now, but may be waiting for move.settle
		return cmp.Or(a.cfg.Jobs.Abort(ctx, planned.ID.Job), errors.New("its switchover is being canceled first"))
	}
	_, err = a.planFailover(ctx, Request{Backend: string(backend), Apply: true, By: admin.AutoFailover, outage: &o})
	return err
}

// startReturn follows an automatic failover at once, because a fenced Cyrus with ctl_mboxlist -m in START cannot start. The job
// waits for the server. It also follows an operator's repetition of that failover, which has Rejoin.
func (a *autopilot) startReturn(ctx context.Context) error {
	v, backend := a.host.State(), a.Backend
	if v.Pair(backend).State != fsm.PairFailedOver { // the assignment is about to end
		return nil
	}

	last := pairjob.Latest(v)[backend]
	if last == nil || last.Kind != pairjob.KindFailover || !last.Params.Automatic && !last.Params.Rejoin || last.State != "done" {
		return nil
	}
	return pairjob.Submit(ctx, a.host, a.cfg.Jobs, pairjob.KindReturn, pairjob.Params{Backend: backend, Rejoin: true, Automatic: true}, admin.AutoFailover)
}
