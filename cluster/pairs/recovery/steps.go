package recovery

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"murder/cluster/pairs/failover/decide"
	"murder/cluster/pairs/pairjob"
	"murder/internal/cyrusadmin"
	"murder/internal/cyrussync"
	"murder/internal/mbox"
)

// user is the return of one user or shared mailbox.
type user struct {
	*worker
	root  mbox.Name
	facts decide.UserFacts

	mapped          bool
	at              mbox.Server         // its home
	p               *cyrussync.Pair     // to its home
	old             *cyrusadmin.Client  // instead of p, if it has no home
	folders, copies []cyrusadmin.Folder // on the old backend as they were before the recovery, and at home
}

// recoverUser takes the steps that decide.NextStep chooses. unmapped is set if the map is known to lack the root.
func (w *worker) recoverUser(ctx context.Context, root mbox.Name, unmapped error) error {
	u := &user{worker: w, root: root, facts: decide.UserFacts{Discard: w.Discard, Rejoin: w.Rejoin,
		HasMissing: len(w.missing[root]) > 0, Lost: w.lost[root], Unmapped: unmapped}}
	if blocksReturn(w.unnoted[root]) {
		u.facts.Unnoted = w.unnoted[root]
	}
	defer func() {
		if u.old != nil {
			u.old.Close()
		}
	}()

	for {
		u.facts.AtSuccessor = u.at == w.replacement()
		step, kept := decide.NextStep(u.facts)
		if step == decide.Stop {
			return kept
		}
		if err := u.take(ctx, step); err != nil {
			return err
		}
		u.facts.Taken |= step
	}
}

// take does the I/O of a step, and adds its result to the facts.
func (u *user) take(ctx context.Context, step decide.Step) (err error) {
	f := &u.facts
	switch step {
	case decide.RepairFiles:
		err = u.repairFiles(ctx, u.root)
	case decide.MirrorUnchanged:
		f.Unchanged, err = u.rejoinUnchanged(ctx, u.root)
	case decide.LookUp:
		inbox, mapped := u.host.State().Get(u.root)
		u.mapped, f.LostElsewhere = mapped, inbox.Missing && inbox.Location.Server() != u.Backend
	case decide.DropFormerName:
		var dropped bool
		dropped, err = u.dropFormerName(ctx, u.root)
		if dropped || !u.mapped {
			f.Unmapped = errUnmapped
		}
	case decide.FindHome:
		u.at, err = u.home(u.root)
	case decide.ReadBoth:
		err = u.readBoth(ctx)
	case decide.CopyMissing:
		err = u.copyLacking(ctx)
	case decide.CheckReplicated:
		f.Replicated, err = u.isReplicated(ctx)
	case decide.Rescue:
		err = u.rescue(ctx, u.p, u.root)

	case decide.ReadOld:
		if u.old, err = u.admin.Dial(ctx, u.Backend); err == nil {
			err = u.read(ctx, u.old)
		}
	case decide.CheckSuperseded:
		f.Superseded, err = u.superseded(ctx, u.folders)
	case decide.RemoveRecords:
		err = pairjob.Write(ctx, u.host, mbox.Remove, u.ofOtherOwner(u.root, u.at))
	case decide.RescueRenamed:
		err = u.rescueRenamed(ctx, u.folders[0])
		f.Rescued = err == nil
		if errors.Is(err, errUnmapped) { // it was not renamed
			return nil
		}
	case decide.CompareRenamed:
		f.HasAllMail, err = u.keptUnderNewName(ctx, u.folders)
	case decide.AwaitSecondCopy:
		err = asRefusal(u.awaitSecondCopy(ctx, u.folders, f.Rescued))
	case decide.CheckSetAside:
		err = u.checkSetAside(ctx, u.root, u.folders)

	case decide.Mirror:
		err = u.mirror(ctx, u.p, u.root, u.folders)
	case decide.Discard:
		err = u.discard(ctx, u.p, u.root, u.at, u.folders)
	case decide.DeleteUnmapped:
		err = u.remove(ctx, u.old, nil, u.root, u.folders)
	case decide.DeleteEarlierOwner:
		u.mirroring.Lock()
		defer u.mirroring.Unlock()
		if err = u.remove(ctx, u.p.Source, u.p.Target, u.root, u.folders); err == nil && u.Rejoin {
			return errNameFreed
		}
	default: // a check that is skipped could lose mail
		err = fmt.Errorf("unknown step %#x", step)
	}
	return err
}

// read reads the user's folders on the old backend.
func (u *user) read(ctx context.Context, old *cyrusadmin.Client) (err error) {
	if u.folders, err = old.States(ctx, u.listed[u.root]); err != nil {
		return err
	}

	f := &u.facts.OldFolders
	f.HasFolders = len(u.folders) > 0
	f.HasRoot = f.HasFolders && u.folders[0].Name == u.root
	f.Live = slices.ContainsFunc(u.folders, func(f cyrusadmin.Folder) bool { return !old.Namespace().IsDeleted(f.Name) })
	f.Unreadable = u.checkReadable(u.root, u.folders)
	if !f.HasRoot && (f.HasFolders || slices.Contains(u.listed[u.root], u.root)) {
		f.Rootless = u.cannotOpen(u.root)
	}
	return nil
}

func (u *user) readBoth(ctx context.Context) (err error) {
	if u.p, err = u.pair(ctx, u.at); err != nil {
		return err
	}
	if err := u.read(ctx, u.p.Source); err != nil {
		return err
	}
	if u.copies, err = u.p.Target.States(ctx, u.listed[u.root]); err != nil {
		return err
	}

	if u.facts.HasRoot && len(u.copies) > 0 && u.copies[0].Name == u.root {
		u.facts.OtherOwner = u.checkSameMailbox(u.folders[0], u.copies[0])
	}
	return u.checkNotEmptied(u.folders, u.copies)
}

// copyLacking lets the rescue continue after a partial copy.
func (u *user) copyLacking(ctx context.Context) error {
	added, err := u.copyMissing(ctx, u.p, u.root, u.at, u.folders, u.copies)
	if _, partly := errors.AsType[refusal](err); err != nil && !partly {
		return err
	}

	u.folders = append(u.folders, added...)
	u.facts.Incomplete, u.facts.Unreadable = err, u.checkReadable(u.root, u.folders)
	return nil
}

func (u *user) isReplicated(ctx context.Context) (_ bool, err error) {
	if u.facts.HasMissing { // what was just copied needs no rescue
		if u.copies, err = u.p.Target.States(ctx, u.listed[u.root]); err != nil {
			return false, err
		}
	}
	return u.p.Replicated(ctx, u.failover, u.folders, u.copies)
}
