package jobs

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"murder/fsm"
	"murder/internal/sleep"
)

// Task is one attempt at an item. Its methods are safe for concurrent use. A handler returns their errors.
type Task struct {
	// Job and Item are the rows at the start of the attempt. Item.Step and Item.Data say where to resume.
	Job  fsm.Job
	Item fsm.JobItem

	runner   *Runner
	ctx      context.Context // the handler's; ends with the lease
	cancel   context.CancelFunc
	expiry   *time.Timer
	progress atomic.Uint64

	mu      sync.Mutex // held during an update: each names the version that the one before has produced
	report  fsm.ItemReport
	version uint64

	paceMu sync.Mutex
	paced  time.Time // when the bytes passed to Throttle so far are paid for
}

// ErrSuspended says that the job was paused or aborted, or has left its time window. It does not count as a failure.
var ErrSuspended = Postpone(0, errors.New("suspended"))

var errExcluded = errors.New("another item is in an exclusive step")

const exclusiveRetry = 100 * time.Millisecond

// Step durably records the step that the handler is about to take, with data for resuming it. Once it has returned nil,
// no other worker can have passed this point.
func (t *Task) Step(step, data string) error { return t.step(step, data, false, false) }

// PinnedStep is Step for a step that must be completed: another worker resumes it even if the job is paused. It does not
// end an exclusion.
func (t *Task) PinnedStep(step, data string) error { return t.step(step, data, false, true) }

// ExclusiveStep is Step, but first waits until no running item with a common resource is in an exclusive step. The next
// Step ends the exclusion, as does the end of the attempt or of its lease.
func (t *Task) ExclusiveStep(step, data string) error {
	for {
		if err := t.step(step, data, true, false); !errors.Is(err, errExcluded) {
			return err
		}
		if err := sleep.OrError(t.ctx, exclusiveRetry); err != nil {
			return err
		}
	}
}

func (t *Task) step(step, data string, exclusive, pinned bool) error {
	if max(len(step), len(data)) > fsm.MaxJobText {
		return Permanent(fmt.Errorf("a step and its data have at most %d bytes each", fsm.MaxJobText))
	}
	err := t.update(fsm.RenewItem, t.runner.cfg.Lease, func(p *fsm.ItemReport) {
		p.Step, p.Data, p.Exclusive, p.Pinned = step, data, exclusive || pinned && p.Exclusive, pinned
	})
	if err == nil {
		t.runner.host.Log.Debug("job step", "job", t.Job.ID, "item", t.Item.Name, "step", step)
	}
	return err
}

// SetProgress sets how much of Item.Size is done. It is stored with the next renewal of the lease.
func (t *Task) SetProgress(done uint64) { t.progress.Store(done) }

// Continue returns ErrSuspended if the item should stop, and the context's error if the lease is lost. Handlers call it
// wherever stopping is safe. Between two calls, pausing or aborting the job does not interrupt them.
func (t *Task) Continue() error {
	if err := t.ctx.Err(); err != nil {
		return err
	}
	j, _ := t.runner.host.State().Job(t.Job.ID)
	if j.State != fsm.JobRunning && t.Job.State != fsm.JobAborted && t.Item.State != fsm.ItemCleaning {
		return ErrSuspended
	}
	return nil
}

// Throttle accounts for bytes transferred, waits as long as the job's rate requires, and then calls Continue. The
// running items that use a resource share the rate equally, across all workers. Kind.Pace can reduce it.
func (t *Task) Throttle(bytes int) error {
	pace, err := t.awaitPace()
	rate := float64(t.Job.Limits.Rate) * pace
	if err != nil || rate == 0 {
		return err
	}
	v, sharers := t.runner.host.State(), 1
	for _, resource := range t.Item.Resources {
		n := 0
		for other := range v.RunningJobItems {
			if slices.Contains(other.Resources, resource) {
				n++
			}
		}
		sharers = max(sharers, n)
	}
	t.paceMu.Lock()
	now := time.Now()
	if t.paced.IsZero() {
		t.paced = now
	} else if oldest := now.Add(-time.Second); t.paced.Before(oldest) {
		t.paced = oldest // the time of the transfer itself counts, but idle time earns a burst of one second at most
	}
	t.paced = t.paced.Add(time.Duration(float64(bytes) * float64(sharers) / rate * float64(time.Second)))
	wait := t.paced.Sub(now)
	t.paceMu.Unlock()
	if err := sleep.OrError(t.ctx, wait); err != nil {
		return err
	}
	return t.Continue()
}

// awaitPace returns the item's pace once that is above 0, or the error of Continue.
func (t *Task) awaitPace() (float64, error) {
	for {
		pace := 1.0
		if share := t.runner.kinds[t.Job.Kind].Pace; share != nil {
			it, _ := t.runner.host.State().JobItem(t.Item.ID)
			pace = share(it)
		}
		if err := t.Continue(); err != nil || pace > 0 {
			return pace, err
		}
		if err := sleep.OrError(t.ctx, idleInterval); err != nil {
			return 0, err
		}
	}
}

func (t *Task) renew() error {
	return t.update(fsm.RenewItem, t.runner.cfg.Lease, func(*fsm.ItemReport) {})
}

// update commits one action. Any failure but errExcluded ends the attempt: the item's version is unknown after it.
func (t *Task) update(action fsm.ItemAction, after time.Duration, change func(*fsm.ItemReport)) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if err := t.ctx.Err(); err != nil {
		return err
	}
	report := t.report
	report.Progress = t.progress.Load()
	change(&report)
	sent := time.Now()
	err := t.runner.host.Propose(t.ctx, fsm.UpdateJobItem{ID: t.Item.ID, IfVersion: t.version, Action: action, After: millis(after), Report: report})
	switch {
	case refused(err, fsm.RefusedFull):
		return errExcluded
	case err != nil:
		t.cancel()
		return fmt.Errorf("updating the job item: %w", err)
	}
	t.report, t.version = report, t.version+1
	if action == fsm.RenewItem {
		// The cluster counts the lease from the commit, on a clock that stands still without a leader. Counting from
		// the send, this worker stops before the item can go to another.
		t.expiry.Reset(after - time.Since(sent))
	} else {
		t.cancel()
	}
	return nil
}
