package syncrep

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"murder/cluster/admin"
	"murder/cluster/backends"
	"murder/cluster/pairs/failover/decide"
	"murder/cluster/pairs/replication"
	"murder/cluster/pairs/supervisor"
	"murder/fsm"
	"murder/internal/mbox"
	"murder/internal/sleep"
)

const (
	guardEvery = time.Second
	// shortBacklog is how quickly a barrier must pass before frontends wait for barriers again.
	shortBacklog = 3 * time.Second
	// stalledRound is the least time between two rounds during a stall. Each message for a stalled user ends a round.
	stalledRound = 10 * time.Second
	// A pair that falls out within steadyAfter of an attempt waits longer each time, up to maxBackoff.
	steadyAfter, maxBackoff = time.Minute, 30 * time.Second
	// unsteadyAfter is how many such rejoins in a row are a problem.
	unsteadyAfter = 3
	// maxVerdictAge limits how long the status repeats a verdict. Each has all frontends search their records.
	maxVerdictAge = 10 * time.Second
)

// pairWatch is the leader's work for one synchronous backend.
type pairWatch struct {
	*Service
	*supervisor.Assignment
	inspector  *replication.Inspector // nil without a replica
	unsealed   bool                   // the witness has had no seal since the backend was last fenced; only guard uses it
	copyFailed time.Time              // when copyWhileOut last did; only keepRejoining uses it

	witnessTested time.Time // only guard uses it
	witnessFault  atomic.Pointer[witnessFault]

	// Service.mu guards the rest.
	times     testTimes
	rejoins   int // in a row, without a steady time in between
	rejoined  time.Time
	lastCause string // of the last of them
}

func (s *Service) watch(a *supervisor.Assignment) *pairWatch {
	w := &pairWatch{Service: s, Assignment: a}
	w.witnessFault.Store(new(witnessFault))
	if a.Replica != "" {
		w.inspector = s.cfg.Monitor.Inspect(a.Backend, a.Replica)
		// A step down does not wait for a replica that hangs.
		a.Go(w.test, w.keepRejoining, func(ctx context.Context) { context.AfterFunc(ctx, w.inspector.Close) })
	}
	a.Go(w.guard)
	return w
}

func (w *pairWatch) note(change func(*supervisor.Sync)) {
	w.Report(func(f *supervisor.Facts) { change(&f.Sync) })
}

// noteDelay records what keeps the pair from being protected, or clears that.
func (w *pairWatch) noteDelay(why error) { w.note(func(found *supervisor.Sync) { found.Delay = why }) }

func (w *pairWatch) record() (fsm.Protection, bool) {
	record, known := w.host.State().Protection(w.Backend)
	return record, known && record.Replica == w.Replica
}

// guard keeps the record true. Whatever fails is tried again in the next round.
func (w *pairWatch) guard(ctx context.Context) {
	var judged fsm.Protection // the record of the present verdict
	var failed, due time.Time
	for pause := time.Duration(0); sleep.For(ctx, pause); pause = guardEvery {
		record, known := w.record()
		if !known {
			continue
		}
		w.unsealed = w.unsealed && record.Seal == 0 && record.Status == fsm.ProtectionIn
		if record.Seal == 0 {
			w.testWitness(ctx, record)
			w.updateRules(ctx, record)
		}
		if w.Replica == "" {
			continue
		}

		if record.Status == fsm.ProtectionIn && record.Seal == 0 {
			_, _ = w.review(ctx, record) // it has noted the error
		}
		switch now := time.Now(); {
		case record.Seal == 0 && !w.Facts().Unresponsive():
			failed, due = now, now
			w.note(func(found *supervisor.Sync) { found.Verdict = nil })
		case record != judged || now.After(due):
			failed = cmp.Or(failed, now)
			judged, due = record, now.Add(min(now.Sub(failed)/4, maxVerdictAge))
			w.updateVerdict(ctx)
		}
	}
}

func (w *pairWatch) updateVerdict(ctx context.Context) {
	verdict, err := w.judge(ctx)
	w.note(func(found *supervisor.Sync) {
		found.Verdict = nil
		if err == nil {
			found.Verdict = &verdict
		}
	})
}

// updateRules sets what frontends may do without Raft, and waits for all of them to know that.
func (w *pairWatch) updateRules(ctx context.Context, record fsm.Protection) {
	p := w.pair(w.Backend)
	if rules := w.wantedRules(record); rules.Witness != record.Witness || rules.Strict != record.Strict {
		record, _ = p.raft(ctx, rules)
	}
	if record.Witness != "" && !w.unsealed { // review reports a witness that does not respond
		w.unsealed = p.unseal(ctx, record.Witness) == nil
	}
	if record.Announced == 0 {
		return
	}

	accounts := w.askAccounts(ctx, accountRequest{Backend: w.Backend, Index: record.Announced, Agree: true})
	if err := accounts.objection(); err != nil {
		err = fmt.Errorf("%w; every frontend must confirm the pair's settings once: "+
			"start any that is down, or remove it from the cluster", err)
		w.noteDelay(err)
		return
	}
	agree := p.step(fsm.ProtectionAgree)
	agree.Announced = record.Announced
	_, _ = p.raft(ctx, agree)
	w.noteDelay(nil)
}

func (w *pairWatch) wantedRules(record fsm.Protection) fsm.ChangeProtection {
	v := w.host.State()
	c := fsm.ChangeProtection{Backend: w.Backend, Step: fsm.ProtectionSetRules, Replica: w.Replica, Witness: w.usableWitness(v, record),
		Strict: v.SyncMode(w.Backend) == fsm.SyncRequire || failsOverAutomatically(v, w.Backend)}

	// Another witness needs another round, which a dead backend could not complete.
	if record.Status == fsm.ProtectionIn && Check(v, w.Facts()) != nil {
		c.Witness = record.Witness
	}
	return c
}

// failsOverAutomatically is also true for a backend that will once its replica has rejoined.
func failsOverAutomatically(v *fsm.View, backend mbox.Server) bool {
	partner := v.Pair(backend).Replica()
	if partner == "" {
		partner = backends.Unreplicated(v)[backend]
	}
	return partner != "" && decide.AutoWait(v, backend, partner) > 0
}

// review returns the record as both places and the replica's state support it, and brings Raft into line with that.
func (w *pairWatch) review(ctx context.Context, inRaft fsm.Protection) (fsm.Protection, error) {
	p := w.pair(w.Backend)
	record, noWitness := p.combined(ctx, inRaft)
	noWitness = cmp.Or(noWitness, w.witnessError(inRaft))
	if record.Status == fsm.ProtectionIn {
		if fault := w.inspector.Fault(ctx); fault != nil && ctx.Err() == nil {
			record.Status, record.Cause = fsm.ProtectionOut, fault.Error()
		}
	}
	if err := ctx.Err(); err != nil {
		return record, err
	}

	w.note(func(found *supervisor.Sync) {
		found.NoWitness = noWitness
		if noWitness == nil {
			found.Witnessed = time.Now()
		}
		if record.Status != fsm.ProtectionIn {
			found.Vouched = 0
		} else if noWitness == nil {
			found.Vouched = record.Round
		}
	})

	if current, _ := w.record(); record.Status != inRaft.Status && current.Round == inRaft.Round {
		doubt := p.step(fsm.ProtectionDoubt)
		doubt.At, doubt.Cause = cmp.Or(record.Since, doubt.At), record.Cause
		record.Since = doubt.At
		_, _ = p.raft(ctx, doubt) // the fault lasts, so the next round repeats this
	}
	return record, noWitness
}

// keepRejoining brings the pair back to fsm.ProtectionIn whenever it has left that status.
func (w *pairWatch) keepRejoining(ctx context.Context) {
	var ended time.Time // the last attempt
	var backoff time.Duration
	for pause := time.Duration(0); sleep.For(ctx, pause); {
		pause = retryEvery
		record, known := w.record()
		if !known || record.Status == fsm.ProtectionIn || record.Seal != 0 || record.Announced != 0 {
			continue
		}
		if rules := w.wantedRules(record); rules.Witness != record.Witness {
			continue
		}
		// A few users' backlog is no reason to stay out: only they wait for it, and otherwise it could grow forever.
		stall := w.awaitShortBacklog(ctx, record)
		w.noteDelay(stall)
		if stall != nil && !IsStalled(stall) {
			continue
		}

		began := time.Now()
		err := w.rejoin(ctx, record, stall)
		if IsStalled(err) {
			pause = max(pause, stalledRound-time.Since(began))
			continue
		}
		if errors.Is(err, errLargeCopy) {
			err = w.copyWhileOut(ctx)
		}
		if err != nil && ctx.Err() == nil && !errors.Is(err, errOvertaken) {
			w.host.Log.Warn("a pair cannot become protected yet", "backend", w.Backend, "err", err)
			w.noteDelay(err)
		}

		backoff, ended = nextBackoff(backoff, began.Sub(ended)), time.Now()
		pause = backoff
	}
}

// nextBackoff returns the least time until the next attempt. rested is how long before this one the last had ended.
func nextBackoff(last, rested time.Duration) time.Duration {
	if rested > steadyAfter {
		return retryEvery
	}
	return min(2*last, maxBackoff)
}

// awaitShortBacklog keeps a rejoin from stalling mail that is being accepted without the replica.
func (w *pairWatch) awaitShortBacklog(ctx context.Context, record fsm.Protection) error {
	began := time.Now()
	if err := w.barrier(ctx); err != nil {
		return err
	}

	accepting := record.Status == fsm.ProtectionOut && w.mode(w.Backend) == fsm.SyncPrefer
	inLanes := w.host.State().ClusterVersion() >= fsm.Version8 // then each user waits only for their own backlog
	if accepting && !inLanes && time.Since(began) > shortBacklog {
		return errors.New("its replica is still catching up")
	}
	return nil
}

// rejoin first waits until a stall has ended. It returns the stall if the round ends before that.
func (w *pairWatch) rejoin(ctx context.Context, record fsm.Protection, stall error) error {
	var joined uint64
	err := w.pair(w.Backend).rejoin(ctx, record, func(round uint64) error {
		joined = round
		ctx, cancel := context.WithCancelCause(ctx)
		defer cancel(nil)
		go w.cancelWhenOvertaken(ctx, round, cancel)

		for IsStalled(stall) {
			if !sleep.For(ctx, retryEvery) {
				return stall
			}
			if err := w.barrier(ctx); ctx.Err() == nil {
				stall = err
				w.noteDelay(stall)
			}
		}

		err := w.inspector.Complete(ctx, w.barrier, w.beforeLargeCopy)
		return cmp.Or(context.Cause(ctx), err)
	})
	if err == nil {
		w.recordRejoin(joined, record.Cause)
	}
	return err
}

func (w *pairWatch) recordRejoin(round uint64, cause string) {
	w.note(func(found *supervisor.Sync) { found.Vouched, found.NoWitness, found.Witnessed = round, nil, time.Now() })

	w.mu.Lock()
	defer w.mu.Unlock()
	if time.Since(w.rejoined) > steadyAfter {
		w.rejoins = 0
	} else {
		w.rejoins++
	}
	w.rejoined, w.lastCause = time.Now(), cause
}

// findings reports a fault that the cluster keeps repairing, such as an lmtpd that does not log. It needs Service.mu.
func (w *pairWatch) findings() []admin.Finding {
	record, _ := w.record()
	lately := time.Since(w.rejoined) < maxBackoff/2 || record.Status != fsm.ProtectionIn && time.Since(w.rejoined) < steadyAfter
	if w.rejoins < unsteadyAfter || !lately {
		return nil
	}

	f := Finding(w.Backend, fsm.SyncPrefer, "")
	f.Detail = fmt.Sprintf("%s has lost its protection %d times in a row, last because %s", w.Backend, w.rejoins, w.lastCause)
	f.Diagnosis = admin.Diagnose("unsteady", string(w.Backend)+" keeps losing its protection",
		admin.Do("remove that cause").See("docs/guides/replicas.md#if-the-replica-is-running"))
	if w.mode(w.Backend) == fsm.SyncRequire {
		f.Urgency, f.Impact = admin.UrgencyNow, fmt.Sprintf("Mail for %s may be deferred until the cluster has copied it.", w.Backend)
	}
	return []admin.Finding{f}
}

func (w *pairWatch) cancelWhenOvertaken(ctx context.Context, round uint64, cancel context.CancelCauseFunc) {
	for sleep.For(ctx, retryEvery) {
		if record, _ := w.record(); record.Round != round || record.Status != fsm.ProtectionJoining || record.Seal != 0 {
			cancel(errOvertaken)
		}
	}
}
