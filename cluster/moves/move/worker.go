package move

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"murder/cluster/backends"
	"murder/cluster/mailboxes/reconcile"
	"murder/cluster/service/jobs"
	"murder/fsm"
	"murder/internal/backend"
	"murder/internal/cyrusadmin"
	"murder/internal/cyrussync"
	"murder/internal/mbox"
)

// stepFinishing follows checking if work is left that need not keep the user waiting.
const stepFinishing = "finishing"

const (
	// Copying ends with a round that is shorter than quickRound, or with the last one.
	quickRound = 2 * time.Second
	maxRounds  = 5
	// maxScriptName is the longest name of an active script that is stored for the next worker.
	maxScriptName = 100
	// Without a window, large folders are copied between these hours.
	nightStart, nightEnd = 1, 5
)

// worker is one attempt at a move.
type worker struct {
	*Service
	fsm.Move
	progress
	task     *jobs.Task
	options  Options
	settings Settings
	params   params
	ns       mbox.Namespace
	// submittedFrom differs from From after a failover of the source.
	submittedFrom mbox.Server

	pair     *cyrussync.Pair // nil until connect, and after an error
	closed   *cyrussync.Pair // the one before
	snapshot cyrussync.Snapshot
	readers  []mbox.UserID // with a seen state, of those whom "anyone" or a group stands for
	copied   uint64

	uncompared bool // the source's replica has not responded
}

// handle makes a job handler of one of the worker's entry points.
func (s *Service) handle(run func(*worker, context.Context) error) func(context.Context, *jobs.Task) error {
	return func(ctx context.Context, t *jobs.Task) error {
		w := &worker{Service: s, task: t, progress: decode[progress](t.Item.Data), params: decode[params](t.Item.Params),
			options: decode[Options](t.Job.Params), settings: s.cfg.Settings(), ns: s.namespace(), copied: t.Item.Progress}
		w.Move, _ = t.Item.Move()
		w.followFailovers(s.host.State())
		w.snapshot.Summary = w.Source
		defer w.disconnect()
		if t.Item.State == fsm.ItemCleaning {
			return run(w, ctx)
		}
		return w.conclude(ctx, w.untilFenced(ctx, run))
	}
}

// enter records a step, and the progress. From the first write that can make the source give the user up, the steps are pinned.
func (w *worker) enter(step string) error {
	now := w.host.Now().UnixMilli()
	if step != w.Step {
		w.Since = now
	}
	var held time.Duration
	if w.HeldAt != 0 && !w.holds(step) {
		held = time.Duration(max(now-w.HeldAt, 1)) * time.Millisecond
		w.HeldAt, w.HeldFor = 0, w.HeldFor+held.Milliseconds()
	}
	w.Step = step
	record := w.task.Step
	switch {
	case step == fsm.MoveHolding:
		record = w.task.ExclusiveStep
	case step != fsm.MoveCopying || w.Abort:
		record = w.task.PinnedStep
	}
	err := record(step, encode(w.progress))
	if err == nil && held > 0 {
		w.metrics.hold.Observe(held.Seconds())
	}
	return err
}

func (w *worker) holds(step string) bool {
	return step == fsm.MoveHolding || step == fsm.MoveSwitching || step == fsm.MoveChecking
}

// run takes a move from its recorded step to its end.
func (w *worker) run(ctx context.Context) error {
	if w.Abort {
		return w.abort(ctx)
	}
	if ended, err := w.resume(ctx); ended || err != nil {
		return err
	}
	if err := w.task.Continue(); err != nil {
		return err
	}
	if err := reconcile.CheckDuplicates(w.host.State(), w.Name, w.From, w.To); err != nil {
		return jobs.Permanent(err)
	}
	began, interrupted := w.host.Now(), w.OurCopy && (w.DownSince != 0 || w.task.Item.Failures > 0)
	if w.OurCopy { // of an earlier attempt
		began = time.Unix(w.task.Job.Created, 0)
	}
	if err := w.prepare(ctx); err != nil {
		return err
	}
	if err := w.copy(ctx); err != nil {
		return w.postponeForReplica(err)
	}
	if err := w.awaitReplica(ctx); err != nil {
		return err
	}
	if err := w.persistCopy(ctx, began, interrupted); err != nil {
		return err
	}
	if err := cmp.Or(w.pair.CheckUnshared(ctx), w.checkPair(), w.checkRequiredReplica(), w.checkUncompared()); err != nil {
		return err
	}
	if err := w.hold(ctx); err != nil {
		return err
	}
	failure := w.transfer(ctx)
	if w.Step != fsm.MoveSwitching {
		return failure
	}
	if failure != nil {
		failure = w.explain(ctx, failure)
		w.disconnect()
	}
	if ended, err := w.resume(ctx); ended || err != nil {
		return err
	}
	return cmp.Or(failure, fmt.Errorf("%s reported success, but still has %s", w.From, w.params.Name))
}

// resume completes a move that has reached the target. If it has not ended, the source has everything and the step is copying.
func (w *worker) resume(ctx context.Context) (ended bool, err error) {
	switch w.Step {
	case fsm.MoveSwitching:
		moved, err := w.resolve(ctx)
		if err != nil {
			return false, err
		}
		if w.Unanswered = 0; !moved {
			break
		}
		if err := w.enter(fsm.MoveChecking); err != nil {
			return false, err
		}
		fallthrough
	case fsm.MoveChecking, stepFinishing:
		if err := w.finish(ctx); err != nil {
			return false, err
		}
		fallthrough
	case StepDone, StepSuspect:
		return true, w.result()
	}
	if err := w.enter(fsm.MoveCopying); err != nil {
		return false, err
	}
	return false, w.restoreQuotas(ctx) // before the next attempt takes what a failed XFER has written for the target's own
}

// result is the handler's result for a move that has been checked.
func (w *worker) result() error {
	if w.Step == StepSuspect {
		return jobs.Permanent(fmt.Errorf("%s is on %s now, but %s; nothing is removed from %s", w.params.Name, w.To, w.Differences, w.From))
	}
	return jobs.Retain(time.UnixMilli(w.CleanupAt).Sub(w.host.Now()))
}

// dialer gives package cyrussync the service's checks.
type dialer struct{ s *Service }

func (d dialer) Dial(ctx context.Context, server mbox.Server) (*cyrusadmin.Client, error) {
	return d.s.dial(ctx, server)
}

func (w *worker) connect(ctx context.Context) (err error) {
	if w.pair == nil {
		w.pair, err = w.open(ctx, w.To)
	}
	return err
}

func (w *worker) open(ctx context.Context, target mbox.Server) (*cyrussync.Pair, error) {
	p, err := cyrussync.Open(ctx, dialer{w.Service}, w.From, target)
	if err != nil {
		return nil, err
	}
	p.Continue(w.closed)
	p.Partition, p.Site, p.TempDir = cmp.Or(w.Partition, w.params.Partition), w.site, w.cfg.TempDir
	// An earlier attempt may have left folders that the index does not know.
	if w.closed == nil && w.task.Item.Failures == 0 && (w.task.Item.State == fsm.ItemCleaning || !w.OurCopy && !w.Written) {
		p.Index = &w.index
	}
	if w.logCleared() || w.Discard || w.options.DiscardCopy { // the operator has just changed something, or believes so
		p.ProbeSince = time.Unix(w.task.Job.Created, 0)
	}
	return p, nil
}

func (w *worker) disconnect() {
	if w.pair != nil {
		w.pair.Close()
		w.pair, w.closed = nil, w.pair
	}
}

// prepare checks the map and the route, and makes sure that the target has nothing of the user but this move's copy.
func (w *worker) prepare(ctx context.Context) error {
	v, err := w.currentMap(ctx)
	if err != nil {
		return err
	}
	if err := w.checkFences(v); err != nil {
		return err
	}
	switch root, exists := v.Get(w.Name); {
	case !exists:
		return w.drop(ctx, "it has been deleted")
	case root.Location.Server() != w.From:
		return w.drop(ctx, fmt.Sprintf("it is on %s now", root.Location.Server()))
	case w.From == w.To:
		return w.drop(ctx, "its source and target have become a backend and its replica")
	case v.Standby(w.From) || v.Standby(w.To):
		return jobs.Permanent(fmt.Errorf("%s or %s is now a replica: see murderctl backend list", w.From, w.To))
	}
	if err := w.checkPair(); err != nil {
		return err
	}
	if err := w.releaseStrays(ctx, v); err != nil {
		return err
	}
	if err := w.checkRecords(w.host.State()); err != nil {
		return err
	}
	if err := w.connect(ctx); err != nil {
		return err
	}
	if w.Name.IsInbox() {
		defer w.pair.ListAhead(ctx)()
	}
	if err := w.checkSourceIsCurrent(ctx); err != nil { // a later restore breaks the connection
		return err
	}
	if err := w.probe(ctx); err != nil {
		return err
	}
	if err := w.unlockScripts(ctx); err != nil {
		return err
	}
	if err := w.claimTarget(ctx); err != nil {
		return err
	}
	if err := w.createParents(ctx); err != nil {
		return err
	}
	return w.enter(fsm.MoveCopying)
}

// checkRecords fails unless the map has every folder active at the source.
func (w *worker) checkRecords(v *fsm.View) error {
	for _, e := range records(v, w.ns, w.Name) {
		if w.ns.IsDeleted(e.Name) && e.Location.Server() != w.From {
			continue
		}
		if err := checkRecord(e, w.From); err != nil {
			if err = fmt.Errorf("%s %w", w.params.Name, err); e.State == mbox.Reserved {
				return outage{err}
			}
			return jobs.Permanent(err)
		}
	}
	return nil
}

// copy runs rounds until little is left for the switch.
func (w *worker) copy(ctx context.Context) error {
	begun := time.Now()
	w.pair.Throttle = func(_ context.Context, bytes int) error { return w.task.Throttle(bytes) }
	if v := w.host.State(); v.SyncMode(w.To) != fsm.SyncOff && v.Pair(w.To).State == fsm.PairActive {
		w.pair.Pace = func(ctx context.Context) error { return w.cfg.Barrier(ctx, w.To, nil) }
	}
	w.pair.Progress = func(_ int, bytes int64) {
		w.copied += uint64(bytes)
		w.task.SetProgress(w.copied)
		w.metrics.bytes.Add(float64(bytes))
	}
	// A replica must have the mail before the source drops it. And only a copy finds the folder on which an XFER has failed.
	plain := w.options.Plain && w.site.Peers(w.To).Replica == "" && w.task.Item.Failures == 0
	for n := 0; n < maxRounds && !plain; n++ {
		start := time.Now()
		round, err := w.pair.Copy(ctx, w.Name, w.mayCopyLarge)
		if time.Since(begun) > time.Minute { // any earlier outage is long over
			w.DownSince = 0
		}
		if err != nil {
			return err
		}
		if len(round.Postponed) > 0 {
			return jobs.Postpone(untilNight(w.host.Now()), fmt.Errorf(
				"%s has more than %d messages and is copied after %02d:00, because that delays its user by seconds; to copy it now: murderctl move retry %s --by-day",
				round.Postponed[0], cyrussync.LargeFolder, nightStart, backends.MoveID(w.ID)))
		}
		if time.Since(start) < quickRound || n == maxRounds-1 {
			if err := w.checkDamage(ctx, round); err != nil {
				return err
			}
			break
		}
	}
	w.pair.Throttle, w.pair.Pace = nil, nil // what is copied from here on keeps the user waiting
	if err := w.pair.CheckSpace(ctx, w.Name); err != nil {
		return err
	}
	var err error
	w.readers, err = w.carryEveryonesSeen(ctx, w.pair.Source)
	return err
}

func (w *worker) mayCopyLarge() bool {
	hour := w.host.Now().Hour()
	return w.options.Window != "" || w.options.ByDay || w.ByDay || w.options.Plain && w.task.Item.Failures > 0 && w.site.Peers(w.To).Replica == "" ||
		hour >= nightStart && hour < nightEnd
}

func untilNight(now time.Time) time.Duration {
	night := time.Date(now.Year(), now.Month(), now.Day(), nightStart, 1, 0, 0, now.Location())
	if night.Before(now) {
		night = night.AddDate(0, 0, 1)
	}
	return night.Sub(now)
}

// hold makes the frontends keep everyone away from the source.
func (w *worker) hold(ctx context.Context) error {
	if err := w.task.Continue(); err != nil {
		return err
	}
	if err := w.enter(fsm.MoveHolding); err != nil { // waits for other switches at the two backends
		return err
	}
	w.HeldAt = w.host.Now().UnixMilli()
	if err := w.task.Continue(); err != nil {
		return err
	}
	if err := confirmHold(ctx, w.host, w.Name, w.From); err != nil {
		return jobs.Postpone(w.settings.RetryDelay, err)
	}
	return nil
}

// transfer tries to hand the name over. Once the step is switching, only resolve knows what has come of it.
func (w *worker) transfer(ctx context.Context) (err error) {
	if w.snapshot, err = w.pair.Snapshot(ctx, w.Name, namesOf(records(w.host.State(), w.ns, w.Name))); err != nil {
		return err
	}
	if err := w.replicateLatest(ctx); err != nil {
		return err
	}
	if err := w.carryUserState(ctx); err != nil {
		return err
	}
	if err := w.persistLatest(ctx); err != nil {
		return err
	}
	if err := cmp.Or(w.checkRecords(w.host.State()), w.task.Continue()); err != nil {
		return err
	}
	w.Source, w.Unanswered = w.snapshot.Summary, w.host.Now().UnixMilli()
	if w.Switched = w.Unanswered; len(w.Source.ActiveScript) > maxScriptName {
		w.Source.ActiveScript = ""
	}
	if err := w.enter(fsm.MoveSwitching); err != nil {
		return err
	}
	if !w.Name.IsInbox() {
		return w.transferShared(ctx)
	}
	if err = w.pair.Xfer(ctx, w.Name, w.To); err == nil || refusalText(err) != "" || errors.Is(err, cyrussync.ErrNotMoved) {
		w.Unanswered = 0
	}
	if refusalText(err) != "" {
		_ = w.restoreQuotas(ctx) // the refusal is the error to report
	} else if err == nil {
		_ = w.flushHeld(ctx) // for mail that has bypassed the hold; the user has moved either way
	}
	return err
}

// finish takes a move that has switched to the step done or suspect.
func (w *worker) finish(ctx context.Context) error {
	if w.host.State().Fenced(w.To) {
		return backend.ErrFenced
	}
	if !w.Checked {
		if err := w.check(ctx); err != nil || w.Step == StepSuspect {
			return err
		}
	}
	if !w.Name.IsInbox() || w.site.Peers(w.To).Replica != "" {
		if err := w.enter(stepFinishing); err != nil {
			return err
		}
		if err := w.connect(ctx); err != nil {
			return err
		}
		if err := w.awaitReplica(ctx); err != nil {
			return err
		}
		if v := w.host.State(); v.SyncMode(w.To) != fsm.SyncOff && v.Pair(w.To).Replica() != "" && !w.aborting() {
			// for what XFER has brought besides mailboxes, such as subscriptions
			if err := w.cfg.Barrier(ctx, w.To, []mbox.Stored{{Mailbox: w.Name, Change: mbox.ChangeMailbox}}); err != nil {
				return jobs.Postpone(w.settings.RetryDelay, fmt.Errorf("%s%w", waitingForReplica, err))
			}
		}
	}
	if !w.Name.IsInbox() {
		if err := w.finishShared(ctx); err != nil || w.Step == StepSuspect {
			return err
		}
	}
	err := w.enter(StepDone)
	if err == nil {
		w.host.Log.Info("moved", "move", backends.MoveID(w.ID), "mailbox", w.Name, "from", w.From, "to", w.To, "held", time.Duration(w.HeldFor)*time.Millisecond)
	}
	return err
}

// check compares the target with what the source had. It sets Checked, or enters the step suspect.
func (w *worker) check(ctx context.Context) error {
	if root, _ := w.host.State().Get(w.Name); root.Location.Server() != w.To { // a failover, or an operator
		return jobs.Aborted(fmt.Sprintf("the map no longer has it on %s; copies on %s and %[1]s are kept", w.To, w.From))
	}
	if err := w.connect(ctx); err != nil {
		return err
	}
	if err := w.restoreQuotas(ctx); err != nil {
		return err
	}
	var differences []string
	var err error
	if w.Name.IsInbox() {
		differences, err = w.pair.Finish(ctx, w.Name, w.snapshot, w.readers)
	}
	if err != nil {
		return err
	}
	for _, e := range records(w.host.State(), w.ns, w.Name) {
		if w.onSource(e) && !w.ns.IsDeleted(e.Name) {
			differences = append(differences, fmt.Sprintf("the map still has %s on %s", e.Name, e.Location.Server()))
		}
	}
	if openToEveryone(records(w.host.State(), w.ns, w.Name)) { // again, for those who have read there since the copy
		if err := w.releaseEarly(); err != nil {
			return err
		}
		if _, err := w.carryEveryonesSeen(ctx, w.pair.Target); err != nil {
			return err
		}
	}
	if len(w.pair.Source.SeenSkipped)+len(w.pair.Target.SeenSkipped) > 0 {
		w.Caveats |= caveatSeenTooLong
	}
	if err := w.replicateSeen(ctx, w.releaseEarly); err != nil {
		return err
	}
	refused, err := w.takeOver(ctx)
	if err != nil {
		return err
	}
	if differences = append(differences, refused...); len(differences) > 0 {
		return w.suspect(differences...)
	}
	if w.Name.IsInbox() {
		if leaves, err := w.pair.LeavesFiles(ctx, w.Source); err != nil {
			return err
		} else if leaves {
			w.CleanupAt = w.host.Now().Add(w.settings.Keep).UnixMilli()
			w.Noted = w.pair.NoteLeftovers(ctx, w.Name, w.snapshot.Detail, time.UnixMilli(w.Switched))
		}
	}
	w.Checked = true
	return nil
}

func (w *worker) suspect(differences ...string) error {
	w.host.Log.Error("a move is suspect", "move", backends.MoveID(w.ID), "mailbox", w.Name, "differences", differences)
	w.Differences = summarize(differences)
	return w.enter(StepSuspect)
}

// summarize fits a list of differences into the job item. The worker's log has all.
func summarize(differences []string) string {
	text := differences[0]
	if more := len(differences) - 1; more > 0 {
		return fmt.Sprintf("%s (and %d more differences, in the log of the worker)", shorten(text, 100), more)
	}
	return shorten(text, 150)
}
