package syncrep

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"murder/cluster/admin"
	"murder/cluster/consensus/lead"
	"murder/cluster/pairs/relay"
	"murder/cluster/pairs/supervisor"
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

// needsWatch is true for a synchronous backend that has not been replaced.
func needsWatch(v *fsm.View, roles supervisor.Roles) bool {
	b, _ := v.Backend(roles.Backend)
	return b.Sync != fsm.SyncOff && (!b.Standby() || roles.Replica != "")
}

// gather collects the frontends' suspensions, while any pair can have one.
func (s *Service) gather(ctx context.Context, _ *lead.Term) {
	for pause := time.Duration(0); sleep.For(ctx, pause); pause = gatherEvery {
		v, needed := s.host.State(), false
		for b := range v.RegisteredBackends {
			needed = needed || b.Sync == fsm.SyncRequire && !v.Pair(b.Name).Replaced()
		}

		var suspensions []suspension
		if needed { // doctor reports a node that does not respond
			suspensions = service.Survey(ctx, s.host, callSuspended, nil).Items
		}
		for w := range s.watches.All {
			w.note(func(found *supervisor.Sync) { found.Suspended = suspensionOf(w.Backend, suspensions) })
		}
	}
}

func suspensionOf(backend mbox.Server, all []suspension) error {
	for _, x := range all {
		if x.Backend == backend {
			return fmt.Errorf("%s reports that %s", x.Node, x.Cause)
		}
	}
	return nil
}

// test issues barriers, so that the status shows a fault before a client meets it.
func (w *pairWatch) test(ctx context.Context) {
	for pause := time.Duration(0); sleep.For(ctx, pause); {
		pause = retryEvery
		if !needsBarriers(w.host.State(), w.Backend) {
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
	err := w.cfg.Barrier(ctx, w.Backend, nil)
	if ctx.Err() == nil && !errors.Is(err, relay.ErrLacking) {
		w.note(func(found *supervisor.Sync) { found.Tested, found.Barrier = true, err })
	}
	return err
}

// findings has the losses on the leader. A frontend reports its own trouble while no leader can.
func (s *Service) findings() (list []admin.Finding) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.cfg.Pairs.Leads() {
		list = lossFindings(s.host.State())
		for w := range s.watches.All {
			list = slices.Concat(list, w.findings(), w.witnessFindings())
			if needsBarriers(s.host.State(), w.Backend) {
				list = append(list, w.times.findings(w.Backend, w.Replica)...)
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
		if _, isolated := s.isolated[backend]; !isolated {
			add(backend, s.mode(backend))
		}
	}
	for backend, state := range s.isolated {
		if state.noWitness && recordOf(s.host.State(), backend).Strict {
			add(backend, fsm.SyncRequire) // it has the same effect
		} else {
			add(backend, s.mode(backend))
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
