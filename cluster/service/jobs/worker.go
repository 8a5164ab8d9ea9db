package jobs

import (
	"context"
	"errors"
	"strings"
	"sync"
	"time"

	"murder/fsm"
	"murder/internal/sleep"
)

// outcomeError is a handler's error together with what becomes of the item.
type outcomeError struct {
	error
	action fsm.ItemAction
	delay  time.Duration
}

func (e *outcomeError) Unwrap() error { return e.error }

// Permanent marks an error that a retry would not fix: the item fails at once.
func Permanent(err error) error { return &outcomeError{err, fsm.FailItem, 0} }

// Postpone marks an error that does not count as a failure: the item runs again after a delay.
func Postpone(delay time.Duration, err error) error {
	return &outcomeError{err, fsm.PostponeItem, delay}
}

// Retain is the result of a handler that has finished its item, and wants Kind.Cleanup to run after a delay.
func Retain(delay time.Duration) error { return &outcomeError{errors.New(""), fsm.RetainItem, delay} }

// Aborted is the result of a handler that has undone its item, or found it obsolete, in a job that continues.
func Aborted(reason string) error { return &outcomeError{errors.New(reason), fsm.AbortItem, 0} }

// Backoff marks an error that counts as a failure, with the handler's own delay instead of Config.Backoff.
func Backoff(delay time.Duration, err error) error { return &outcomeError{err, fsm.RetryItem, delay} }

// Action returns what a handler's result does to its item; decided is false for an unmarked error.
func Action(err error) (action fsm.ItemAction, decided bool) {
	if marked, ok := errors.AsType[*outcomeError](err); ok {
		return marked.action, true
	}
	return fsm.RetryItem, false
}

// work runs the items that are leased to this node, each in one goroutine at a time.
func (r *Runner) work(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	var active sync.Map // of fsm.ItemID
	r.watch(ctx, func() {
		v := r.host.State()
		for it := range v.RunningJobItems {
			if it.Worker != r.host.ID {
				continue
			}
			if _, running := active.LoadOrStore(it.ID, true); running {
				continue
			}
			j, _ := v.Job(it.ID.Job)
			wg.Go(func() {
				defer active.Delete(it.ID)
				r.attempt(ctx, j, it)
			})
		}
	})
}

// attempt runs the handler while the lease lasts, and records the result.
func (r *Runner) attempt(ctx context.Context, j fsm.Job, it fsm.JobItem) {
	ctx, cancel := context.WithCancel(ctx)
	t := &Task{Job: j, Item: it, runner: r, ctx: ctx, cancel: cancel, report: it.ItemReport, version: it.Version}
	t.expiry = time.AfterFunc(r.cfg.Lease, cancel)
	defer t.expiry.Stop()
	var renewing sync.WaitGroup
	defer renewing.Wait()
	defer cancel()

	// The local replica may be stale. Only a committed renewal proves that this node has the lease, and until when.
	t.progress.Store(it.Progress)
	if t.renew() != nil {
		return
	}
	renewing.Go(func() {
		for sleep.For(ctx, r.cfg.Lease/5) && t.renew() == nil {
		}
	})

	kind, known := r.kinds[j.Kind]
	action := fsm.FinishItem
	var err error
	switch {
	case !known:
		err = r.unknownKind(j.Kind)
	case it.State == fsm.ItemCleaning:
		err = kind.Cleanup(ctx, t)
	case j.State != fsm.JobAborted:
		err = kind.Run(ctx, t)
	default:
		action = fsm.AbortItem
		if kind.Abort != nil {
			err = kind.Abort(ctx, t)
		}
	}
	var delay time.Duration
	var text string
	if err != nil {
		action, delay = fsm.RetryItem, r.cfg.Backoff<<min(it.Failures, 6)
		text = strings.ToValidUTF8(err.Error(), "?")
		text = strings.ToValidUTF8(text[:min(len(text), fsm.MaxJobText)], "")
		if decided := new(outcomeError); errors.As(err, &decided) {
			action, delay = decided.action, decided.delay
		}
	}
	log := r.host.Log.With("job", j.ID, "item", it.Name)
	if lost := t.update(action, delay, func(p *fsm.ItemReport) { p.Error = text }); lost != nil {
		log.Warn("job item lost its lease and will be resumed", "err", lost)
		return
	}
	r.auditEnd(j, it, action, text)
	if action == fsm.RetryItem || action == fsm.FailItem {
		log.Warn("attempt at a job item failed", "attempt", it.Attempts, "err", err)
	}
}
