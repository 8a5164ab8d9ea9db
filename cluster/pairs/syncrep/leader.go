package syncrep

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"murder/cluster/admin"
	"murder/fsm"
	"murder/internal/mbox"
	"murder/internal/sleep"
)

const (
	guardEvery = time.Second
	// shortBacklog is how quickly a barrier must pass before frontends wait for barriers again.
	shortBacklog = 3 * time.Second
	// A pair that falls out within steadyAfter of an attempt waits longer each time, up to maxBackoff.
	steadyAfter, maxBackoff = time.Minute, 30 * time.Second
	// unsteadyAfter is how many such rejoins in a row are a problem.
	unsteadyAfter = 3
	// maxVerdictAge limits how long the status repeats a verdict. Each has all frontends search their records.
	maxVerdictAge = 10 * time.Second
)

// Pairs is what the leader needs to know about the servers. *failover.Service satisfies it.
type Pairs interface {
	Inspect(backend, replica mbox.Server) Inspector
	// Unresponsive reports whether a backend has failed to respond to the leader.
	Unresponsive(backend mbox.Server) bool
	// FailsOverAutomatically is also true for a backend that will once its replica has rejoined.
	FailsOverAutomatically(backend mbox.Server) bool
}

// Inspector watches one replica. *replication.Inspector satisfies it.
type Inspector interface {
	// Fault returns why the replica may have lost mail since the last Complete began, or nil.
	Fault(context.Context) error
	// CheckCounter is a more costly test for a replica that has been restored.
	CheckCounter(context.Context) error
	// Complete returns nil when the replica has all that the backend had stored before the call. It calls
	// beforeLargeCopy if the replica lacks many messages, and returns its error.
	Complete(ctx context.Context, barrier func(context.Context) error, beforeLargeCopy func() error) error
	Close()
}

// pairWatch is the leader's work for one synchronous backend.
type pairWatch struct {
	*Service
	backend, replica mbox.Server
	inspector        Inspector // nil without a replica
	stop             context.CancelFunc
	unsealed         bool      // the witness has had no seal since the backend was last fenced; only guard uses it
	copyFailed       time.Time // when copyWhileOut last did; only keepRejoining uses it

	// Service.mu guards the rest.
	times     testTimes
	tested    error  // the result of the last barrier
	delay     error  // why the last attempt to rejoin has failed
	vouched   uint64 // the last round in which the witness has agreed with ProtectionIn
	noWitness error
	witnessed time.Time // when it last responded
	rejoins   int       // in a row, without a steady time in between
	rejoined  time.Time
	lastCause string   // of the last of them
	verdict   *Verdict // while the backend does not respond
}

func (s *Service) watch(ctx context.Context, all *sync.WaitGroup, backend, replica mbox.Server) *pairWatch {
	ctx, stop := context.WithCancel(ctx)
	w := &pairWatch{Service: s, backend: backend, replica: replica, stop: stop, tested: ErrUntested}
	if replica == "" {
		all.Go(func() { w.guard(ctx) })
		return w
	}

	w.inspector = s.cfg.Pairs.Inspect(backend, replica)
	all.Go(func() { w.test(ctx) })
	all.Go(func() { w.guard(ctx) })
	all.Go(func() { w.keepRejoining(ctx) })
	// A step down does not wait for a replica that hangs.
	context.AfterFunc(ctx, w.inspector.Close)
	return w
}

func (w *pairWatch) record() (fsm.Protection, bool) {
	record, known := w.host.State().Protection(w.backend)
	return record, known && record.Replica == w.replica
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
			w.updateRules(ctx, record)
		}
		if w.replica == "" {
			continue
		}

		if record.Status == fsm.ProtectionIn && record.Seal == 0 {
			_, _ = w.review(ctx, record) // it has noted the error
		}
		switch now := time.Now(); {
		case record.Seal == 0 && !w.cfg.Pairs.Unresponsive(w.backend):
			failed, due = now, now
			w.locked(func() { w.verdict = nil })
		case record != judged || now.After(due):
			failed = cmp.Or(failed, now)
			judged, due = record, now.Add(min(now.Sub(failed)/4, maxVerdictAge))
			w.updateVerdict(ctx)
		}
	}
}

func (w *pairWatch) updateVerdict(ctx context.Context) {
	verdict, err := w.judge(ctx)
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.verdict = &verdict; err != nil {
		w.verdict = nil
	}
}

// updateRules sets what frontends may do without Raft, and waits for all of them to know that.
func (w *pairWatch) updateRules(ctx context.Context, record fsm.Protection) {
	p := w.pair(w.backend)
	if rules := w.wantedRules(record); rules.Witness != record.Witness || rules.Strict != record.Strict {
		record, _ = p.raft(ctx, rules)
	}
	if record.Witness != "" && !w.unsealed { // review reports a witness that does not respond
		w.unsealed = p.unseal(ctx, record.Witness) == nil
	}
	if record.Announced == 0 {
		return
	}

	accounts := w.askAccounts(ctx, accountRequest{Backend: w.backend, Index: record.Announced, Agree: true})
	if err := accounts.objection(); err != nil {
		err = fmt.Errorf("%w; every frontend must confirm the pair's settings once: "+
			"start any that is down, or remove it from the cluster", err)
		w.locked(func() { w.delay = err })
		return
	}
	agree := p.step(fsm.ProtectionAgree)
	agree.Announced = record.Announced
	_, _ = p.raft(ctx, agree)
	w.locked(func() { w.delay = nil })
}

func (w *pairWatch) wantedRules(record fsm.Protection) fsm.ChangeProtection {
	v := w.host.State()
	c := fsm.ChangeProtection{Backend: w.backend, Step: fsm.ProtectionSetRules, Replica: w.replica, Witness: chooseWitness(v, record),
		Strict: v.SyncMode(w.backend) == fsm.SyncRequire || w.cfg.Pairs.FailsOverAutomatically(w.backend)}

	// Another witness needs another round, which a dead backend could not complete.
	if record.Status == fsm.ProtectionIn && w.Check(w.backend) != nil {
		c.Witness = record.Witness
	}
	return c
}

// review returns the record as both places and the replica's state support it, and brings Raft into line with that.
func (w *pairWatch) review(ctx context.Context, inRaft fsm.Protection) (fsm.Protection, error) {
	p := w.pair(w.backend)
	record, noWitness := p.combined(ctx, inRaft)
	if record.Status == fsm.ProtectionIn {
		if fault := w.inspector.Fault(ctx); fault != nil && ctx.Err() == nil {
			record.Status, record.Cause = fsm.ProtectionOut, fault.Error()
		}
	}
	if err := ctx.Err(); err != nil {
		return record, err
	}

	w.locked(func() {
		if w.noWitness = noWitness; noWitness == nil {
			w.witnessed = time.Now()
		}
		if record.Status != fsm.ProtectionIn {
			w.vouched = 0
		} else if noWitness == nil {
			w.vouched = record.Round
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
		if err := w.awaitShortBacklog(ctx, record); err != nil {
			w.locked(func() { w.delay = err })
			continue
		}

		began := time.Now()
		w.locked(func() { w.delay = nil })
		err := w.rejoin(ctx, record)
		if errors.Is(err, errLargeCopy) {
			err = w.copyWhileOut(ctx)
		}
		if err != nil && ctx.Err() == nil && !errors.Is(err, errOvertaken) {
			w.host.Log.Warn("a pair cannot become protected yet", "backend", w.backend, "err", err)
			w.locked(func() { w.delay = err })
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

	accepting := record.Status == fsm.ProtectionOut && w.mode(w.backend) == fsm.SyncPrefer
	if accepting && time.Since(began) > shortBacklog {
		return errors.New("its replica is still catching up")
	}
	return nil
}

func (w *pairWatch) rejoin(ctx context.Context, record fsm.Protection) error {
	var joined uint64
	err := w.pair(w.backend).rejoin(ctx, record, func(round uint64) error {
		joined = round
		ctx, cancel := context.WithCancelCause(ctx)
		defer cancel(nil)
		go w.cancelWhenOvertaken(ctx, round, cancel)

		err := w.inspector.Complete(ctx, w.barrier, w.beforeLargeCopy)
		return cmp.Or(context.Cause(ctx), err)
	})
	if err == nil {
		w.recordRejoin(joined, record.Cause)
	}
	return err
}

func (w *pairWatch) recordRejoin(round uint64, cause string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if time.Since(w.rejoined) > steadyAfter {
		w.rejoins = 0
	} else {
		w.rejoins++
	}
	w.vouched, w.noWitness, w.witnessed = round, nil, time.Now()
	w.rejoined, w.lastCause = time.Now(), cause
}

// findings reports a fault that the cluster keeps repairing, such as an lmtpd that does not log. It needs Service.mu.
func (w *pairWatch) findings() []admin.Finding {
	record, _ := w.record()
	lately := time.Since(w.rejoined) < maxBackoff/2 || record.Status != fsm.ProtectionIn && time.Since(w.rejoined) < steadyAfter
	if w.rejoins < unsteadyAfter || !lately {
		return nil
	}

	f := Finding(w.backend, fsm.SyncPrefer, "")
	f.Detail = fmt.Sprintf("%s has lost its protection %d times in a row, last because %s", w.backend, w.rejoins, w.lastCause)
	f.Diagnosis = admin.Diagnose("unsteady", string(w.backend)+" keeps losing its protection",
		admin.Do("remove that cause").See("docs/guides/replicas.md#if-the-replica-is-running"))
	if w.mode(w.backend) == fsm.SyncRequire {
		f.Urgency, f.Impact = admin.UrgencyNow, fmt.Sprintf("Mail for %s may be deferred until the cluster has copied it.", w.backend)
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
