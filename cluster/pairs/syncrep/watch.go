package syncrep

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"sync"
	"time"

	"murder/cluster/admin"
	"murder/cluster/consensus/lead"
	"murder/cluster/pairs/relay"
	"murder/cluster/service"
	"murder/fsm"
	"murder/internal/mbox"
	"murder/internal/sleep"
)

const (
	gatherEvery = time.Second
	// testEvery is the time between the leader's own barriers, which find a fault before a client does.
	testEvery = 5 * time.Second
)

// ErrUntested is the result of Check before the leader's first barrier has ended.
var ErrUntested = errors.New("it has not been tested yet")

// watched is what a leader knows. Service.mu guards it.
type watched struct {
	pairs       map[mbox.Server]*pairWatch
	suspensions []suspension
}

// Check returns nil if barriers pass for a backend, and no frontend has suspended it. Only the leader knows that.
func (s *Service) Check(backend mbox.Server) error {
	if err := roleObstacle(s.host.State(), backend); err != nil {
		return err
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	if s.watched == nil {
		return errors.New("the leader does not respond, and replication needs one")
	}
	for _, x := range s.watched.suspensions {
		if x.Backend == backend {
			return fmt.Errorf("%s reports that %s", x.Node, x.Cause)
		}
	}
	if w := s.watched.pairs[backend]; w != nil {
		return w.tested
	}
	return ErrUntested
}

func (s *Service) lead(ctx context.Context, _ *lead.Term) {
	var tasks sync.WaitGroup
	defer tasks.Wait()
	all := &watched{pairs: map[mbox.Server]*pairWatch{}}
	s.locked(func() { s.watched = all })
	defer s.locked(func() { s.watched = nil })
	tasks.Go(func() { s.gather(ctx, all) })

	for pause := time.Duration(0); sleep.For(ctx, pause); pause = retryEvery {
		replicas := synchronousPairs(s.host.State())
		s.mu.Lock()
		for backend, w := range all.pairs {
			if replica, exists := replicas[backend]; !exists || replica != w.replica {
				w.stop()
				delete(all.pairs, backend)
			}
		}
		for backend, replica := range replicas {
			if all.pairs[backend] == nil {
				all.pairs[backend] = s.watch(ctx, &tasks, backend, replica)
			}
		}
		s.mu.Unlock()
	}
}

// synchronousPairs returns the replica of each synchronous backend that has not been replaced, or "".
func synchronousPairs(v *fsm.View) map[mbox.Server]mbox.Server {
	all, replicas := maps.Collect(v.Replicas), map[mbox.Server]mbox.Server{}
	for b := range v.RegisteredBackends {
		if b.Sync != fsm.SyncOff && (!b.Standby() || all[b.Name] != "") {
			replicas[b.Name] = all[b.Name]
		}
	}
	return replicas
}

// gather collects the frontends' suspensions, while any pair can have one.
func (s *Service) gather(ctx context.Context, all *watched) {
	for pause := time.Duration(0); sleep.For(ctx, pause); pause = gatherEvery {
		v, needed := s.host.State(), false
		for backend := range synchronousPairs(v) {
			needed = needed || v.SyncMode(backend) == fsm.SyncRequire
		}

		var suspensions []suspension
		if needed { // doctor reports a node that does not respond
			suspensions, _, _ = service.Gather[suspension](ctx, s.host, callSuspended, nil)
		}
		s.locked(func() { all.suspensions = suspensions })
	}
}

// test issues barriers, so that the status shows a fault before a client meets it.
func (w *pairWatch) test(ctx context.Context) {
	for pause := time.Duration(0); sleep.For(ctx, pause); {
		pause = retryEvery
		if !needsBarriers(w.host.State(), w.backend) {
			continue
		}

		began := time.Now()
		err := w.barrier(ctx)
		w.locked(func() { w.times.add(time.Since(began), err) })
		if err == nil {
			pause = testEvery
		}
	}
}

// barrier records its result for Check. Lacking mail is the record's matter: later barriers pass.
func (w *pairWatch) barrier(ctx context.Context) error {
	err := w.cfg.Barrier(ctx, w.backend, nil)
	if ctx.Err() == nil && !errors.Is(err, relay.ErrLacking) {
		w.locked(func() { w.tested = err })
	}
	return err
}

// findings has the losses on the leader. A frontend reports its own trouble while no leader can.
func (s *Service) findings() (list []admin.Finding) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.watched != nil {
		list = lossFindings(s.host.State())
		for _, w := range s.watched.pairs {
			list = append(list, w.findings()...)
			if needsBarriers(s.host.State(), w.backend) {
				list = append(list, w.times.findings(w.backend, w.replica)...)
			}
		}
	}
	if len(s.unreachable) > 0 {
		list = append(list, admin.Finding{Level: admin.LevelNotice, Kind: "sync", Subject: s.host.ID,
			Detail: "cannot reach " + admin.Few(s.unreachable) + ", so it would defer mail for those pairs while there is no quorum",
			Diagnosis: admin.Diagnose("agent-unreachable", s.host.ID+" cannot reach a replica's agent",
				admin.Do("allow connections from the frontends to the cluster port of the agents"))})
	}
	if s.host.Leader() != "" {
		return list
	}

	add := func(backend mbox.Server, mode fsm.SyncMode) {
		f := Finding(backend, mode, s.host.ID+" has no contact with a leader, and replication needs one")
		f.Diagnosis = admin.Diagnose("no-leader", f.Title,
			admin.Do("restore the quorum, or the network of "+s.host.ID+"; the mode cannot be changed without a leader"))
		list = append(list, f)
	}
	for backend := range s.suspended {
		add(backend, s.mode(backend))
	}
	for backend, state := range s.isolated {
		if state.noWitness && recordOf(s.host.State(), backend).Strict {
			add(backend, fsm.SyncRequire) // it has the same effect
		} else {
			add(backend, fsm.SyncPrefer)
		}
	}
	return list
}

// Finding reports a backend for which no barrier passes.
func Finding(backend mbox.Server, mode fsm.SyncMode, cause string) admin.Finding {
	f := admin.Finding{Level: admin.LevelProblem, Kind: "sync", Subject: string(backend),
		Detail: fmt.Sprintf("synchronous replication from %s does not work: %s", backend, cause),
		Impact: fmt.Sprintf("New mail on %s is acknowledged before it has a second copy.", backend),
		Diagnosis: admin.Diagnose("failing", string(backend)+" is not protected",
			admin.Run(admin.Suggest("backend check", backend)))}
	if mode == fsm.SyncRequire {
		f.Urgency, f.Impact = admin.UrgencyNow, fmt.Sprintf("All mail for %s is deferred, and its users cannot save, copy or move messages.", backend)
		f.Diagnosis = admin.Diagnose("deferring", "Mail for "+string(backend)+" waits for a replica",
			admin.Do("restore its replication"),
			admin.Run(RelaxCommand(backend)).When("or to accept mail without a second copy"))
	}
	return f
}

// RelaxCommand returns the command that lets a backend accept mail without a working replica.
func RelaxCommand(backend mbox.Server) string {
	return "murderctl backend replica sync " + admin.ShellWord(backend) + " prefer"
}
