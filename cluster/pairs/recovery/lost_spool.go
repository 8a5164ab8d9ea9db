package recovery

import (
	"context"
	"errors"
	"fmt"

	"murder/cluster/admin"
	"murder/internal/cyrusadmin"
	"murder/internal/cyrussync"
	"murder/internal/cyrustool"
	"murder/internal/mbox"
)

// A server that has lost its spool but kept its configdirectory lists mailboxes that it cannot open, and reconstruct makes them
// empty. An unmounted spool looks the same, before and after, but has mail that a finished return would never recover. So only
// the operator's word lets a return go past such copies.

var (
	errNoSpool = errors.New("opens no sampled mailbox")
	errNoFiles = errors.New("has index files, but lacks their messages")
	errEmptied = errors.New("is empty after a reconstruct")
)

// cannotOpen is the refusal for a mailbox that the old backend lists, but cannot open.
func (r *recovery) cannotOpen(name mbox.Name) error {
	why := refusal(fmt.Sprintf("Cyrus cannot open %.150s: mount its partition read-write or, only if its files are lost or corrupt, run %s there; then %s",
		name, cyrustool.Command("reconstruct"), r.ReturnCommand()))
	return folderRefusal{why, faultUnreadable, name}
}

// checkSample stops the return from an emptied server before it changes any user. The mailboxes that the successor lacks could
// not show that by themselves.
func (r *recovery) checkSample(ctx context.Context, p *cyrussync.Pair, sample []mbox.Name, folders []cyrusadmin.Folder) error {
	copies, err := p.Target.States(ctx, sample)
	if err != nil {
		return err
	}
	if err := r.checkNotEmptied(folders, copies); err != nil || !r.Rejoin {
		return err
	}

	name, err := p.FindFileless(ctx, folders) // a rejoin would keep those folders as the replica's copies
	if name != "" {
		return fmt.Errorf("%s %w: %w", r.Backend, errNoFiles, r.cannotOpen(name))
	}
	return err
}

// checkNotEmptied compares the old backend's folders with their copies in use.
func (r *recovery) checkNotEmptied(folders, copies []cyrusadmin.Folder) error {
	if r.SpoolLost {
		return nil
	}

	inUse := make(map[mbox.Name]cyrusadmin.Folder, len(copies))
	for _, f := range copies {
		inUse[f.Name] = f
	}
	for _, f := range folders {
		if f.IsEmptied(inUse[f.Name]) {
			return fmt.Errorf("%.150s on %s %w, and its spool may have mail that was never replicated: %s", f.Name, r.Backend, errEmptied,
				admin.Sentence(spoolSteps(r.Params)))
		}
	}
	return nil
}

// checkSameMailbox returns why the old backend's root cannot be taken for a copy of the one in use, or nil.
func (r *recovery) checkSameMailbox(old, inUse cyrusadmin.Folder) error {
	switch {
	case old.Identity() == inUse.Identity(), r.SpoolLost && old.IsEmptied(inUse):
		return nil
	case old.MayBeRebuilt(inUse):
		return errRebuilt
	}
	return errReused
}
