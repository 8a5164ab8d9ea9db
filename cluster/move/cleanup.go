package move

import (
	"context"
	"errors"
	"fmt"

	"murder/cluster/jobs"
	"murder/internal/cyrussync"
	"murder/internal/mbox"
)

// abort leaves the user at the source and removes the copy, unless the switch has happened.
func (w *worker) abort(ctx context.Context) error {
	if w.Step == StepSuspect {
		return jobs.Retain(0) // without CleanupAt, so the source keeps its files
	}
	if ended, err := w.resume(ctx); ended || err != nil {
		return err
	}
	return w.drop(ctx, "")
}

// drop ends a move that has not switched. reason says why, unless an operator has asked for it.
func (w *worker) drop(ctx context.Context, reason string) error {
	if err := w.removeProbe(ctx); err != nil {
		return err
	}
	v, err := w.currentMap(ctx)
	if err != nil {
		return err
	}
	if root, _ := v.Get(w.Name); w.OurCopy && root.Location.Server() != w.To {
		err = w.removeCopy(ctx, false)
	}
	// Without the original the copy may be the only one.
	if w.Written || errors.Is(err, cyrussync.ErrNotAtSource) || errors.Is(err, cyrussync.ErrForeignCopy) || errors.Is(err, cyrussync.ErrCopyChanged) {
		if reason != "" {
			reason += "; "
		}
		return jobs.Aborted(fmt.Sprintf("%sthe copy on %s is kept: see murderctl mailbox discard", reason, w.To))
	}
	if err != nil {
		return err
	}
	return jobs.Aborted(reason)
}

func (w *worker) removeCopy(ctx context.Context, foreign bool) error {
	if err := w.connect(ctx); err != nil {
		return err
	}
	if err := w.pair.RemoveCopy(ctx, w.Name, foreign); err != nil {
		return fmt.Errorf("removing the copy from %s: %w", w.To, err)
	}
	w.OurCopy, w.copied = false, 0
	w.task.SetProgress(0)
	return nil
}

// cleanup removes the files that XFER has left at the source. No move of the same name runs meanwhile (fsm.ItemRetained).
func (w *worker) cleanup(ctx context.Context) error {
	if w.CleanupAt == 0 {
		return nil
	}
	if err := w.wipe(ctx); err != nil {
		return jobs.Backoff(60*w.settings.RetryDelay<<min(w.task.Item.Failures, 6), fmt.Errorf("the old files on %s were not removed: %w", w.From, err))
	}
	return nil
}

func (w *worker) wipe(ctx context.Context) error {
	v, err := w.currentMap(ctx)
	if err != nil {
		return err
	}
	root, _ := v.Get(w.Name)
	later, open := v.MoveOf(w.Name)
	switch {
	case root.Location.Server() == w.From, open && later.Started && (later.From == w.From || later.To == w.From):
		return nil // the files belong to a later move
	case root.State != mbox.Active:
		return fmt.Errorf("%s is no longer active in the map", w.Name)
	}
	if w.pair, err = w.open(ctx, root.Location.Server()); err != nil {
		return err
	}
	return w.pair.Wipe(ctx, w.Name, w.Source)
}
