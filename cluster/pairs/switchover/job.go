package switchover

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"murder/cluster/admin"
	"murder/cluster/pairs/pairoptions"
	"murder/cluster/pairs/relay"
	"murder/cluster/pairs/replication"
	"murder/cluster/service/jobs"
	"murder/fsm"
	"murder/internal/mbox"
)

// The steps before and after fsm.SwitchoverHolding.
const (
	stepComparing = "comparing"
	stepChecking  = "checking"
)

const (
	// holdLimit ends a hold before a waiting client would get a failure (locate.SessionWait).
	holdLimit = 10 * time.Second
	// syncLimit is how long the replica may take to catch up while users work.
	syncLimit = 30 * time.Second
	// After maxFailures a switchover gives up. Lost workers count too, but cannot end it: that takes maxWorkers.
	maxFailures = 3
	maxWorkers  = 100
	retryDelay  = 2 * time.Second
)

// worker is one attempt at a switchover.
type worker struct {
	*Service
	fsm.Switchover
	task    *jobs.Task
	markers replication.Pair
	linked  map[mbox.Name]uint64 // the mod-sequence at which relinkScripts has handled each mailbox
}

func (s *Service) run(ctx context.Context, t *jobs.Task) error {
	item, ok := t.Item.Switchover()
	if !ok {
		return jobs.Aborted("the job names no backend")
	}
	w := &worker{Service: s, Switchover: item, task: t, linked: map[mbox.Name]uint64{}}
	result := outcomeOf(t.Item)
	if !switched(s.host.State(), item) {
		held, err := w.swap(ctx)
		if err != nil {
			// Once the hold has ended, the swap is refused. Only then is it known whether an unconfirmed one has taken place.
			if err := t.Step(stepComparing, ""); err != nil {
				return err
			}
			if !switched(s.host.State(), item) {
				return w.giveUpOrRetry(err)
			}
		}
		w.awaitRelays(ctx)
		result.PauseSeconds = time.Since(held).Seconds()
	}
	first := !result.Switched
	result.Switched = true
	if err := t.Step(stepChecking, result.encode()); err != nil {
		return err
	}
	if first {
		s.host.Audit(admin.SiteEvent{Kind: admin.EventBackend, Subject: string(w.From), Text: "switched over to " + string(w.To), By: t.Job.By})
	}
	var err error
	if result.Merged, err = w.checkOldServer(ctx); err != nil && ctx.Err() == nil {
		result.Warning = err.Error()
		s.host.Log.Warn("the old server of a switchover needs attention", "backend", w.From, "err", err)
	}
	return t.Step(stepChecking, result.encode())
}

// abort completes a switchover that was canceled too late, so that its status does not say that nothing has changed.
func (s *Service) abort(ctx context.Context, t *jobs.Task) error {
	if err := t.Step(stepComparing, t.Item.Data); err != nil { // ends any hold, after which no swap is accepted
		return err
	}
	if item, ok := t.Item.Switchover(); ok && switched(s.host.State(), item) {
		return s.run(ctx, t)
	}
	return nil
}

func (w *worker) giveUpOrRetry(err error) error {
	if errors.Is(err, jobs.ErrSuspended) {
		return err
	}
	_, differs := errors.AsType[*differenceError](err)
	to, paired := relay.Target(w.host.State(), w.From)
	if !differs && paired && to == w.To && w.task.Item.Failures+1 < maxFailures {
		return jobs.Backoff(retryDelay, err)
	}
	return jobs.Aborted(err.Error())
}

// swap takes the switchover up to its commit. held is when the hold began.
func (w *worker) swap(ctx context.Context) (held time.Time, err error) {
	if err := w.task.Step(stepComparing, ""); err != nil { // also ends the hold of an earlier attempt
		return held, err
	}
	if _, err := Target(w.host.State(), w.From); err != nil {
		return held, err
	}
	w.markers = replication.Pair{Host: w.host, Admin: w.admin, Backend: w.From, Replica: w.To}
	defer w.markers.Close()
	if err := w.sync(ctx, syncLimit); err != nil {
		return held, err
	}
	switch w.markers.Route(ctx) {
	case replication.RouteRelay:
	case replication.RouteDirect:
		return held, errDirect(w.From)
	default:
		return held, fmt.Errorf("no coordinator confirms that it relays the replication of %s", w.From)
	}
	if err := w.checkSpools(ctx, w.From, w.To); err != nil { // the job may have waited since its plan
		return held, err
	}
	p, err := w.dial(ctx, w.From, w.To)
	if err != nil {
		return held, err
	}
	defer p.close()
	busy, err := w.compareAll(ctx, p)
	if err == nil {
		err = w.complete(ctx, p)
	}
	if err == nil {
		err = w.sync(ctx, syncLimit) // so that the users do not wait for what complete has logged
	}
	if err == nil {
		err = w.awaitFileCheck(ctx, w.From, w.To)
	}
	if err == nil {
		err = pairoptions.MergeServerData(ctx, w.host, w.From, w.To)
	}
	if err == nil {
		err = replication.ResetCounter(ctx, w.host, &w.admin, w.To, w.From) // To may have been restored while it was the replica
	}
	if err == nil {
		_, err = w.checkReady(ctx, w.From, w.To) // the comparison may have taken long
	}
	if err = cmp.Or(err, w.task.Continue()); err != nil {
		return held, err
	}
	held = time.Now()
	if err := w.task.Step(fsm.SwitchoverHolding, ""); err != nil {
		return held, err
	}
	ctx, cancel := context.WithTimeout(ctx, holdLimit)
	defer cancel()
	return held, w.commit(ctx, p, busy)
}

// commit swaps the servers while the users are held. Its time does not depend on the mailboxes that nobody uses.
func (w *worker) commit(ctx context.Context, p pair, busy []mbox.Name) error {
	inUse, err := askFrontends(ctx, w.host, callHold, call{Server: w.From})
	if err != nil {
		return err
	}
	index, err := w.host.Barrier(ctx)
	if err == nil {
		err = w.sync(ctx, holdLimit)
	}
	if err == nil {
		err = w.cfg.Backends.Disks.Flush(ctx, w.To)
	}
	if err != nil {
		return err
	}
	// On a named channel, sync_client postpones what is locked or very large (sync_support.c, do_mailboxes and do_folders), and a
	// marker overtakes that. checkOldServer covers the mailboxes that this sample misses.
	sample := slices.Concat(inUse...)
	different, err := p.differing(ctx, slices.Concat(busy, sample[:min(len(sample), maxInUse)]))
	if err != nil {
		return err
	}
	if len(different) > 0 {
		return fmt.Errorf("%s changed while the users were held: does an MTA or a client connect directly to %s?", examples(different), w.From)
	}
	if err := w.task.Continue(); err != nil {
		return err
	}
	return w.host.Propose(ctx, fsm.SwitchOver{Item: w.ID, Attempt: w.task.Item.Attempts, Index: index})
}

func (w *worker) sync(ctx context.Context, limit time.Duration) error {
	_, err := w.markers.SyncWithin(ctx, limit)
	return err
}

// awaitRelays keeps the users waiting until the old server can no longer write to the new one.
func (w *worker) awaitRelays(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, holdLimit/2)
	defer cancel()
	if err := relay.AwaitStopped(ctx, w.host, w.From); err != nil {
		w.host.Log.Warn("not every relay has confirmed the switchover", "backend", w.From, "err", err)
	}
}
