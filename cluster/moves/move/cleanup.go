package move

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"murder/cluster/service/jobs"
	"murder/fsm"
	"murder/internal/backend"
	"murder/internal/cyrusadmin"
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

func (w *worker) aborting() bool {
	j, _ := w.host.State().Job(w.ID.Job)
	return w.Abort || j.State == fsm.JobAborted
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
		if err = w.releaseStrays(ctx, v); err == nil {
			err = w.removeCopy(ctx, w.origin())
		}
	}
	if w.Written {
		err = cyrussync.ErrCopyChanged
	}
	// Without the original the copy may be the only one.
	if w.Written || errors.Is(err, cyrussync.ErrNotAtSource) || errors.Is(err, cyrussync.ErrForeignCopy) || errors.Is(err, cyrussync.ErrKept) {
		if reason != "" {
			reason += "; "
		}
		return jobs.Aborted(fmt.Sprintf("%sthe copy on %s is kept: %v", reason, w.To, err))
	}
	if err != nil {
		return err
	}
	return jobs.Aborted(reason)
}

// cleanup removes the files that the move has left at the source. No move of the same name runs meanwhile (fsm.ItemRetained).
// Its error stays in the job item, where findings reports it.
func (w *worker) cleanup(ctx context.Context) error {
	if w.CleanupAt == 0 || !slices.Contains(w.admin.Named(), w.From) {
		return nil
	}
	err := w.wipe(ctx)
	if err == nil {
		return nil
	}
	delay, explained := 60*w.settings.RetryDelay, fmt.Errorf("old files stay on %s: %w", w.From, err)
	switch {
	case isTemporary(err):
		return jobs.Postpone(delay, explained)
	case errors.Is(err, cyrussync.ErrKept), errors.Is(err, cyrussync.ErrUnreached):
		if err := w.endWipe(ctx); isTemporary(err) {
			return jobs.Postpone(delay, explained)
		} else if err != nil {
			explained = fmt.Errorf("%w; leave any empty folders of %s there too: %w", explained, w.params.Name, err)
		}
		return jobs.Permanent(explained)
	}
	return jobs.Backoff(delay<<min(w.task.Item.Failures, 6), explained)
}

// isTemporary reports whether a cleanup waits for the cause of err to end.
func isTemporary(err error) bool {
	return isOutage(err) || errors.Is(err, backend.ErrFenced) || errors.Is(err, cyrussync.ErrReplicaBehind) ||
		errors.Is(err, cyrussync.ErrReplicating) || errors.Is(err, cyrussync.ErrLost)
}

func (w *worker) leftovers() cyrussync.Leftovers {
	switched := w.Switched
	if switched == 0 { // by an earlier release
		switched = w.Since
	}
	return cyrussync.Leftovers{Summary: w.Source, Moved: time.UnixMilli(switched), Noted: w.Noted}
}

func (w *worker) endWipe(ctx context.Context) error {
	if !w.Name.IsInbox() {
		return nil
	}
	source, err := w.dial(ctx, w.From)
	if err != nil {
		return err
	}
	defer source.Close()
	return cyrussync.EndWipe(ctx, w.site, source, w.To, w.Name, w.leftovers())
}

func (w *worker) wipe(ctx context.Context) error {
	v, err := w.currentMap(ctx)
	if err != nil {
		return err
	}
	root, _ := v.Get(w.Name)
	holder := root.Location.Server()
	if root.State == mbox.Absent { // a deleted user's folders remain for some days
		for _, e := range records(v, w.ns, w.Name) {
			if e.Location.Server() != w.From {
				holder = e.Location.Server()
			}
		}
	}
	switch later, open := v.MoveOf(w.Name); {
	case open && later.Started && v.MoveDependsOn(later, w.From), holder == "" && !w.Name.IsInbox():
		return nil // the files belong to a later move, or there are none
	case holder == w.From:
		return w.checkReturned(ctx)
	case holder == "":
		return fmt.Errorf("%w, because %s has been renamed, or deleted and purged", cyrussync.ErrKept, w.params.Name)
	case root.State == mbox.Reserved:
		return outage{fmt.Errorf("%s is being created or moved", w.Name)}
	case w.Name.IsInbox() && w.site.Peers(w.To).FailedOver.After(w.leftovers().Moved):
		return fmt.Errorf("%w, because %s was restored or has failed over since the move, and may lack mail", cyrussync.ErrKept, w.To)
	}
	if w.pair, err = w.open(ctx, holder); err != nil {
		return err
	}
	if !w.Name.IsInbox() {
		return w.pair.RemoveReplicated(ctx, w.Name)
	}
	return w.pair.Wipe(ctx, w.Name, w.leftovers())
}

// checkReturned fails unless the user on the source is the one who left it, and so uses the old files again.
func (w *worker) checkReturned(ctx context.Context) error {
	if !w.Name.IsInbox() {
		return nil
	}
	source, err := w.dial(ctx, w.From)
	if err != nil {
		return err
	}
	defer source.Close()
	inbox, err := source.Folder(ctx, w.Name)
	if err == nil && inbox.UniqueID != w.Source.UniqueID || errors.Is(err, cyrusadmin.ErrNoMailbox) {
		return fmt.Errorf("%w, because the name %s now belongs to another user there", cyrussync.ErrKept, w.params.Name)
	}
	return err
}
