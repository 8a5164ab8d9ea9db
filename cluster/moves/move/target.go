package move

import (
	"context"
	"errors"
	"fmt"

	"murder/cluster/backends"
	"murder/cluster/service/jobs"
	"murder/fsm"
	"murder/internal/cyrusadmin"
	"murder/internal/cyrussync"
	"murder/internal/mbox"
)

// claimTarget makes sure that the target has nothing of the user but this move's copy.
func (w *worker) claimTarget(ctx context.Context) error {
	began := w.host.State().Index()
	discard := w.Discard || w.options.DiscardCopy && !w.OurCopy && !w.Written
	if w.OurCopy && w.origin() == cyrussync.Inherited && !discard {
		if err := w.removeCopy(ctx, cyrussync.Inherited); errors.Is(err, cyrussync.ErrUnmatched) {
			return jobs.Permanent(w.explainNewerCopy(err))
		} else if err != nil {
			return err
		}
	}
	if discard {
		if err := w.replaceCopy(ctx, cyrussync.ErrForeignCopy, true); err != nil {
			return err
		}
	}
	if w.OurCopy {
		return nil
	}
	err := w.pair.Prepare(ctx, w.Name)
	if errors.Is(err, cyrussync.ErrForeignCopy) {
		if err = w.replaceCopy(ctx, err, false); err == nil {
			err = w.pair.Prepare(ctx, w.Name)
		}
	}
	w.OurCopy, w.Via, w.CopiedAt = err == nil, w.via(), began
	return err
}

// explainNewerCopy is for an inherited copy with mail that the source lacks.
func (w *worker) explainNewerCopy(err error) error {
	if w.Via == w.via() {
		return fmt.Errorf("the copy on %s is from before %s lost data, and is kept: %w; see docs/runbooks/conflicts.md#if-a-copy-is-kept",
			w.To, w.From, err)
	}
	return fmt.Errorf("the copy on %s is from before the failover to %s, and is kept: %w; "+
		"recover that mail with murderctl backend return, then run %s", w.To, w.From, err, w.retryCommand())
}

// replaceCopy deletes a copy that is in the way, if an operator has asked for that or an aborted move has left it.
func (w *worker) replaceCopy(ctx context.Context, cause error, asked bool) error {
	replicated, kept := w.pair.CheckForeignCopy(ctx, w.Name)
	left := !w.OurCopy && !w.Written && replicated && w.leftByEarlierMove()
	origin := cyrussync.Foreign
	switch forceable := errors.Is(kept, cyrussync.ErrUnmatched) || errors.Is(kept, cyrussync.ErrReplicaBehind); {
	case kept != nil && !forceable, errors.Is(kept, cyrussync.ErrReplicaBehind) && !w.Force:
		return kept
	case replicated && !left && !w.OurCopy && !w.Written && !w.logCleared() && !replicatedByEarlierHolder(w.host.State(), w.Name, link{w.From, w.To}):
		return w.mayReplicate(w.Name)
	case asked && w.Force:
		origin = cyrussync.Forced
	case kept != nil || !asked && !left:
		return w.adviseOnCopy(cause, kept)
	}
	w.host.Log.Warn("discarding any copy at the target of a move", "move", backends.MoveID(w.ID), "mailbox", w.Name, "backend", w.To, "force", origin == cyrussync.Forced)
	if err := w.removeCopy(ctx, origin); err != nil {
		return err
	}
	w.Discard, w.Force, w.Written = false, false, false
	return nil
}

// adviseOnCopy fails a move because of a copy at the target. kept is why it must not be deleted, or nil.
func (w *worker) adviseOnCopy(cause, kept error) error {
	if kept != nil {
		return jobs.Permanent(fmt.Errorf("%w; it is kept: %w; see docs/guides/moving.md#if-a-move-fails", cause, kept))
	}
	err := fmt.Errorf("%w; %s has all its mail, so you can run %s", cause, w.From, retryCommand(w.ID, flagDiscardCopy))
	return jobs.Permanent(needsFlag{err, flagDiscardCopy})
}

// failOnChangedCopy is adviseOnCopy for a copy that has turned out not to be the move's alone.
func (w *worker) failOnChangedCopy(ctx context.Context, cause error) error {
	w.OurCopy, w.Written = false, w.OurCopy || w.Written // it may hold mail that exists nowhere else
	w.disconnect()
	kept := w.connect(ctx)
	if kept == nil {
		_, kept = w.pair.CheckForeignCopy(ctx, w.Name)
	}
	return w.adviseOnCopy(cause, kept)
}

func (w *worker) retryCommand() string { return retryCommand(w.ID, 0) }

// leftByEarlierMove reports whether the previous move of the name to this target was aborted without removing its copy.
func (w *worker) leftByEarlierMove() (left bool) {
	v := w.host.State()
	eachMove(v, func(it fsm.JobItem) {
		if m, _ := it.Move(); m.Name == w.Name && it.ID != w.ID && it.Attempts > 0 && v.MoveEnd(m.To) == w.To {
			left = it.State == fsm.ItemAborted && decode[progress](it.Data).OurCopy
		}
	})
	return left
}

func (w *worker) removeCopy(ctx context.Context, origin cyrussync.Origin) error {
	if err := w.connect(ctx); err != nil {
		return err
	}
	if err := w.pair.RemoveCopy(ctx, w.Name, origin); err != nil {
		return fmt.Errorf("removing the copy from %s: %w", w.To, err)
	}
	w.OurCopy, w.copied = false, 0
	w.task.SetProgress(0)
	return nil
}

// createParents creates the missing levels above a user's folders at the source. A target with Cyrus 3.6 to 3.10 would create
// them itself, and register them in the map as its own (mboxlist.c, mboxlist_update_intermediaries).
func (w *worker) createParents(ctx context.Context) error {
	missing := cyrussync.MissingParents(w.Name, namesOf(records(w.host.State(), w.ns, w.Name)))
	if len(missing) == 0 || !w.pair.Target.HasSieveFolders() {
		return nil
	}
	if v, err := w.pair.Target.Version(ctx); err != nil || v != (cyrusadmin.Version{}) && !v.OlderSeries(cyrusadmin.Version{3, 12}) {
		return err
	}
	for _, name := range missing {
		if !w.ns.IsMail(name) {
			continue
		}
		// It gets the inbox's partition. Create would close the connection.
		if err := w.pair.Source.CreateOn(ctx, name, ""); err != nil && refusalText(err) == "" { // the user may have been faster
			return fmt.Errorf("creating the missing folder %s on %s: %w", name, w.From, err)
		}
	}
	return nil
}

// releaseStrays removes the records of such parents, which the map accepts before cluster version 5, if they are empty.
func (w *worker) releaseStrays(ctx context.Context, v *fsm.View) error {
	if root, _ := v.Get(w.Name); !w.OurCopy || !activeAt(root, w.From) {
		return nil
	}
	var writes []mbox.Write
	for _, e := range records(v, w.ns, w.Name) {
		if !activeAt(e, w.To) || w.ns.IsDeleted(e.Name) {
			continue
		}
		if err := w.connect(ctx); err != nil {
			return err
		}
		if f, err := w.pair.Target.Folder(ctx, e.Name); err == nil && f.LastUID == 0 {
			writes = append(writes, removal(e))
		} else if err != nil && !errors.Is(err, cyrusadmin.ErrNoMailbox) {
			return fmt.Errorf("%s: %w", w.To, err)
		}
	}
	return w.write(ctx, writes...)
}
