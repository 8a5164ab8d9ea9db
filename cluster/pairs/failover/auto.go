package failover

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"sync"
	"time"

	"murder/cluster/admin"
	"murder/cluster/consensus/lead"
	"murder/cluster/pairs/replication"
	"murder/cluster/peer/identity"
	"murder/cluster/service"
	"murder/fsm"
	"murder/internal/mbox"
	"murder/internal/sleep"
)

const (
	byAuto    = admin.AutoFailover
	autoEvery = 250 * time.Millisecond
	// maxAutoPause limits the time between two looks at a backend whose failover is refused.
	maxAutoPause = 5 * time.Second
)

// autopilot is the leader's task that starts automatic failovers, and the returns that follow them.
type autopilot struct {
	*Service
	mu      sync.Mutex
	blocked map[mbox.Server]string // why a backend that seems dead has not failed over

	replicaClosed map[mbox.Server]time.Time // see outage
}

func (s *Service) registerAuto() {
	a := &autopilot{Service: s, blocked: map[mbox.Server]string{}, replicaClosed: map[mbox.Server]time.Time{}}
	s.host.Register(service.Service{Name: "automatic-failover", Lead: a.run, Findings: a.explain})
}

// run gives each backend its own goroutine, because the tests of a dead or hung server take seconds.
func (a *autopilot) run(ctx context.Context, _ *lead.Term) {
	defer a.forgetExcept(nil)
	var wg sync.WaitGroup
	defer wg.Wait()

	var busy sync.Map // of mbox.Server
	for sleep.For(ctx, autoEvery) {
		pairs := autoPairs(a.host.State())
		a.forgetExcept(pairs)
		for backend, pair := range pairs {
			_, running := busy.LoadOrStore(backend, true)
			if running {
				continue
			}
			wg.Go(func() {
				defer busy.Delete(backend)
				a.attend(ctx, backend, pair)
			})
		}
	}
}

// autoPairs returns the backends that may need a failover or a return.
func autoPairs(v *fsm.View) map[mbox.Server]fsm.Pair {
	pairs := map[mbox.Server]fsm.Pair{}
	for backend, replica := range v.Replicas { // the backend may be unregistered
		if !v.Fenced(backend) && autoWait(v, backend, replica) > 0 {
			pairs[backend] = fsm.Pair{State: fsm.PairActive, Partner: replica}
		}
	}
	for b := range v.RegisteredBackends {
		if pair := v.Pair(b.Name); pair.State == fsm.PairFailedOver {
			pairs[b.Name] = pair
		}
	}
	return pairs
}

func (a *autopilot) attend(ctx context.Context, backend mbox.Server, pair fsm.Pair) {
	var err error
	if pair.State == fsm.PairFailedOver {
		err = a.startReturn(ctx, a.host.State(), backend)
	} else {
		err = a.consider(ctx, backend, pair.Partner)
	}

	refusals := a.setBlocked(backend, err)
	if err != nil { // each refusal has cost a query of all nodes
		sleep.For(ctx, min(autoEvery*time.Duration(refusals), maxAutoPause))
	}
}

// setBlocked records why a backend has not failed over, or clears that. It returns how many backends are blocked.
func (a *autopilot) setBlocked(backend mbox.Server, why error) int {
	a.mu.Lock()
	defer a.mu.Unlock()
	delete(a.blocked, backend)
	if why != nil {
		a.blocked[backend] = why.Error()
	}
	return len(a.blocked)
}

func (a *autopilot) forgetExcept(pairs map[mbox.Server]fsm.Pair) {
	a.mu.Lock()
	defer a.mu.Unlock()
	maps.DeleteFunc(a.blocked, func(backend mbox.Server, _ string) bool { return pairs[backend].Partner == "" })
}

func (a *autopilot) explain() (list []admin.Finding) {
	list = a.checkFenceExec()
	a.mu.Lock()
	defer a.mu.Unlock()
	for backend, why := range a.blocked {
		fault := "it does not respond to the leader"
		if a.cfg.Backends.Health.LastSpoolTest(backend).OpensNothing() {
			fault = "it opens no mailbox"
		}
		list = append(list, admin.Finding{Level: admin.LevelProblem, Kind: "replica", Subject: string(backend),
			Detail: fault + ", and does not fail over automatically: " + why, PartOf: string(backend),
			Diagnosis: admin.Diagnose("failover-blocked", string(backend)+" does not fail over automatically",
				admin.Do("repair it"),
				admin.Run(admin.Suggest("backend fail-over", backend)).When("or see the plan of a failover"))})
	}
	return list
}

// checkFenceExec runs on every coordinator, because any of them may have to power a backend off.
func (a *autopilot) checkFenceExec() []admin.Finding {
	if a.host.Role != identity.Coordinator || !a.host.Member() || len(a.cfg.FenceExec()) > 0 {
		return nil
	}
	v := a.host.State()
	for backend, replica := range v.Replicas {
		if autoFence(v, backend, replica) == fenceRequired {
			return []admin.Finding{{Level: admin.LevelProblem, Kind: "replica", Subject: string(backend),
				Detail: "its automatic failover can fail: failover.fence_exec is not set on " + a.host.ID,
				Diagnosis: admin.Diagnose("no-fence-program", "The automatic failover of "+string(backend)+" can fail",
					admin.Do("set it, and reload").On(a.host.ID).Run("systemctl reload murderd"),
					admin.Do("see the plan of a test, which powers the replica off").On(a.host.ID).
						Run(admin.Suggest("backend test-fence", replica)))}}
		}
	}
	return nil
}

// consider starts a backend's failover if that is due, or returns what prevents it.
func (a *autopilot) consider(ctx context.Context, backend, replica mbox.Server) error {
	v := a.host.State()
	o := outage{wait: autoWait(v, backend, replica), replica: replica, recorded: isRecorded(v, backend)}
	if o.wait == 0 || isBeingReplaced(v, backend) || !a.observe(ctx, v, backend, &o) {
		return nil
	}
	if err := a.monitor.AwaitStored(ctx, backend); err != nil {
		return err
	}

	v, o.now = a.host.State(), a.host.Now()
	it, _ := v.OpenJobItem(itemName(backend))
	o.point, o.last = replication.Last(v, backend, replica), lastAttempts(v, backend, replica)
	o.replicaContacts, _ = a.cfg.Backends.Health.Contacts(ctx, replica, a.absentNodes(&o)...)
	verdict, err := a.cfg.Sync.Judge(ctx, backend)
	if err != nil {
		return err
	}
	o.recorded, o.unprotected = verdict != nil, objectionOf(verdict)
	if err := o.obstacle(); err != nil && it.State == fsm.ItemFailed {
		return fmt.Errorf("%w; the last attempt: %s", err, it.Error)
	} else if err != nil {
		return err
	}

	if planned, ok := v.SwitchoverOf(backend); ok { // it cannot succeed now, but may be waiting for move.settle
		return cmp.Or(a.cfg.Jobs.Abort(ctx, planned.ID.Job), errors.New("its switchover is being canceled first"))
	}
	_, err = a.planFailover(ctx, Request{Backend: string(backend), Apply: true, By: byAuto, automatic: true, spoolClosed: !o.closedSince.IsZero(),
		alive: o.alive, fenceOptional: autoFence(v, backend, replica) == fenceOptional})
	return err
}

// startReturn follows an automatic failover at once, because a fenced Cyrus with ctl_mboxlist -m in START cannot start. The job
// waits for the server. It also follows an operator's repetition of that failover, which has Rejoin.
func (a *autopilot) startReturn(ctx context.Context, v *fsm.View, backend mbox.Server) error {
	var last fsm.Job
	var lastParams params
	for j := range v.Jobs {
		var p params
		if submitted(j) && (j.Kind == kindFailover || j.Kind == kindReturn) && json.Unmarshal([]byte(j.Params), &p) == nil && p.Backend == backend {
			last, lastParams = j, p
		}
	}
	if last.Kind != kindFailover || !lastParams.Automatic && !lastParams.Rejoin || last.Done() == 0 {
		return nil
	}
	_, err := a.submit(ctx, kindReturn, params{Backend: backend, Rejoin: true, Automatic: true}, byAuto)
	return err
}
