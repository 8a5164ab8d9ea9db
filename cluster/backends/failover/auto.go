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
	"murder/cluster/backends/replication"
	"murder/cluster/identity"
	"murder/cluster/lead"
	"murder/cluster/service"
	"murder/fsm"
	"murder/internal/mbox"
)

const (
	// settingAuto and a servername hold an autoSetting.
	settingAuto = "auto-failover/"
	byAuto      = admin.AutoFailover
	autoEvery   = 250 * time.Millisecond
	minAutoWait = time.Second
	maxAutoWait = 24 * time.Hour
	// maxAutoPause limits the time between two looks at a backend whose failover is refused.
	maxAutoPause = 5 * time.Second
)

// autoSetting enables automatic failover for a backend and one replica, whichever of the two is in service.
type autoSetting struct {
	With    mbox.Server `json:"with"`
	Seconds int         `json:"seconds"`
}

// autoWait returns for how long a backend must be dead before it fails over automatically, or 0.
func autoWait(v *fsm.View, backend, replica mbox.Server) time.Duration {
	for _, pair := range [][2]mbox.Server{{backend, replica}, {replica, backend}} {
		var set autoSetting
		if json.Unmarshal([]byte(v.Setting(settingAuto+string(pair[0]))), &set) == nil && set.With == pair[1] {
			return time.Duration(set.Seconds) * time.Second
		}
	}
	return 0
}

// setAuto enables automatic failover, or disables it if the request has no wait.
func (s *Service) setAuto(ctx context.Context, req Request) (Report, error) {
	v, b, err := s.find(ctx, req.Backend)
	if err != nil {
		return Report{}, err
	}
	replica, wait := v.Pair(b.Name).Replica(), time.Duration(req.AutoSeconds)*time.Second
	facts := autoFacts{node: s.host.ID, canPowerOff: len(s.cfg.FenceExec()) > 0}
	if wait > 0 && facts.canPowerOff { // it queries the leader
		facts.relayed = s.isRelayed(ctx, v, b.Name, replica)
	}
	if err := checkAuto(v, b.Name, req.AutoSeconds, facts); err != nil {
		return Report{}, err
	}

	r, value := Report{Applied: true, Plan: fmt.Sprintf("%s fails over only on your command.", b.Name)}, []byte(nil)
	if wait > 0 {
		r.Plan = fmt.Sprintf("If %s is dead for %v, or opens no mailbox for so long, it is powered off and fails over to %s.", b.Name, wait, replica)
		if until := lastAttempts(v, b.Name, replica).tried.Add(quietPeriod); until.After(s.host.Now()) {
			r.Plan += " That applies from " + until.Format(time.DateTime+" MST") + ", an hour after this pair's last attempt."
		}
		if why := s.whyUnusable(ctx, replica); why != "" {
			r.Plan += "\nWARNING: a failover may be refused: " + why + "."
		}
		if value, err = json.Marshal(autoSetting{replica, req.AutoSeconds}); err != nil {
			return Report{}, err
		}
	}
	err = s.storeAuto(ctx, b.Name, replica, string(value))
	if it, open := v.OpenJobItem(itemName(b.Name)); err == nil && open && it.State == fsm.ItemFailed && !v.Fenced(b.Name) {
		err = s.cfg.Jobs.Abort(ctx, it.ID.Job) // the operator has dealt with it
	}
	s.host.Log.Warn("automatic failover set", "backend", b.Name, "wait", wait, "by", req.By)
	r.Status = statusOf(s.host.State(), b.Name, nil)
	return r, err
}

// storeAuto replaces a pair's autoSetting, which may be under either name.
func (s *Service) storeAuto(ctx context.Context, backend, replica mbox.Server, value string) error {
	return errors.Join(s.host.Propose(ctx, fsm.SetSetting{Key: settingAuto + string(backend), Value: value}),
		s.host.Propose(ctx, fsm.SetSetting{Key: settingAuto + string(replica)}))
}

func (s *Service) isRelayed(ctx context.Context, v *fsm.View, backend, replica mbox.Server) bool {
	lag := s.lagOf(ctx, backend)
	return replication.Last(v, backend, replica).Relayed || lag != nil && lag.Route == replication.RouteRelay
}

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
	for sleep(ctx, autoEvery) {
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
		sleep(ctx, min(autoEvery*time.Duration(refusals), maxAutoPause))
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
			Detail: fault + ", and does not fail over automatically: " + why,
			Next:   "repair it, or see the plan of murderctl backend fail-over " + admin.ShellWord(string(backend))})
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
		if autoWait(v, backend, replica) > 0 {
			return []admin.Finding{{Level: admin.LevelProblem, Kind: "replica", Subject: string(backend),
				Detail: "its automatic failover can fail: failover.fence_exec is not set on " + a.host.ID,
				Next:   "set it there, reload, and try it with murderctl backend test-fence"}}
		}
	}
	return nil
}

// consider starts a backend's failover if that is due, or returns what prevents it.
func (a *autopilot) consider(ctx context.Context, backend, replica mbox.Server) error {
	v := a.host.State()
	o := outage{now: a.host.Now(), wait: autoWait(v, backend, replica), replica: replica}
	it, _ := v.OpenJobItem(itemName(backend))
	if o.wait == 0 || v.Fenced(backend) || hasRunningJob(v, backend) {
		return nil
	}
	due, err := a.observe(ctx, v, backend, &o)
	if !due {
		return err
	}

	o.point, o.last = replication.Last(v, backend, replica), lastAttempts(v, backend, replica)
	o.replicaContacts, _, err = a.cfg.Backends.Health.Contacts(ctx, replica)
	if err != nil {
		return err
	}
	verdict, err := a.cfg.Sync.Judge(ctx, backend)
	if err != nil {
		return err
	}
	o.recorded, o.unprotected = verdict != nil, objectionOf(verdict)
	if !o.recorded {
		o.unprotected = a.cfg.Sync.CheckAcknowledged(ctx, backend, o.point.Time)
	}
	if err := o.obstacle(); err != nil && it.State == fsm.ItemFailed {
		return fmt.Errorf("%w; the last attempt: %s", err, it.Error)
	} else if err != nil {
		return err
	}

	if planned, ok := v.SwitchoverOf(backend); ok { // it cannot succeed now, but may be waiting for move.settle
		return cmp.Or(a.cfg.Jobs.Abort(ctx, planned.ID.Job), errors.New("its switchover is being canceled first"))
	}
	_, err = a.planFailover(ctx, Request{Backend: string(backend), Apply: true, By: byAuto, automatic: true, spoolClosed: !o.closedSince.IsZero()})
	return err
}

// observe adds the evidence to an outage, and reports whether the backend has failed the leader for the whole wait.
func (a *autopilot) observe(ctx context.Context, v *fsm.View, backend mbox.Server, o *outage) (due bool, err error) {
	if test, closed := a.closedSpool(ctx, backend); closed {
		o.closedSince = a.host.Now().Add(-time.Since(test.ClosedSince))
		o.replicaClosed = a.lastClosed(ctx, v.Pair(backend).Replica())
		return test.ClosedFor() >= o.wait, nil
	}
	if lag := a.monitor.Lag(backend); lag == nil || o.now.Sub(lag.Measured) < o.wait {
		return false, nil
	}

	o.witnesses, err = a.askWitnesses(ctx, backend)
	if err != nil {
		return false, err
	}
	for _, c := range o.contacts {
		if c.Node == a.host.ID && c.Reached { // it is only slow
			return false, nil
		}
	}
	for n := range v.Nodes {
		switch n.Role {
		case fsm.RoleCoordinator:
			o.coordinators++
		case fsm.RoleFrontend:
			o.frontends++
		}
	}
	return true, nil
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
