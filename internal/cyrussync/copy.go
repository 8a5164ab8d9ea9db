package cyrussync

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"murder/internal/cyrusadmin"
	"murder/internal/imapclient"
	"murder/internal/mbox"
)

const (
	// LargeFolder is the number of messages above which listing them delays the folder's writers noticeably.
	LargeFolder = 5000
	// smallBacklog is how many new messages of a large folder are left to XFER, which finds them without a list.
	smallBacklog = 200
)

// Round is the result of one Copy.
type Round struct {
	Traffic
	// Folders is how many the source has, and Equal how many of them needed nothing.
	Folders, Equal int
	// Postponed are large folders that were not allowed. Switching now would copy them while the user is locked out.
	Postponed []mbox.Name
	// Unfinished are folders that changed while they were read, or have a message whose file is missing or corrupt.
	Unfinished []mbox.Name
}

// Prepare is called once, before a move first writes to the target. It fails with ErrForeignCopy if the target has any
// mailbox of the root.
func (p *Pair) Prepare(ctx context.Context, root mbox.Name) error {
	if err := Movable(root); err != nil {
		return err
	}
	copies, err := p.Target.Folders(ctx, root)
	if err != nil {
		return at(p.Target, err)
	}
	folders, err := p.sourceFolders(ctx, root)
	if err != nil {
		return err
	}
	if len(copies) > 0 {
		return fmt.Errorf("%w: %s has %s", ErrForeignCopy, server(p.Target), copies[0].Name)
	}
	// Scripts from before Cyrus 3.6 are invisible to Snapshot, and XFER can lose which is active (Cyrus issue 5547).
	if user, ok := owner(root); ok && p.Source.HasSieveFolders() && !slices.ContainsFunc(folders, isScripts) {
		return at(p.Source, p.Source.MigrateScripts(ctx, user))
	}
	return nil
}

func isScripts(f cyrusadmin.Folder) bool { return f.Type == "f" } // MBTYPE_SIEVE

// Copy brings the target's copy of the root up to date, without telling the map and while the source stays in use.
// Before it lists a folder with more than LargeFolder messages it asks allowLarge, unless that is nil.
// It fails with ErrCopyChanged if it finds that something else has written to the copy.
func (p *Pair) Copy(ctx context.Context, root mbox.Name, allowLarge func() bool) (round Round, err error) {
	p.sent = Traffic{}
	defer func() { round.Traffic = p.sent }()
	folders, found, err := p.readBoth(ctx, root)
	if err != nil {
		return round, err
	}
	if err := p.checkOnlyCopiedFolders(found); err != nil {
		return round, err
	}
	copies, err := p.alignNames(ctx, folders, found)
	if err != nil {
		return round, err
	}
	partition, err := p.ensureRoot(ctx, folders[0], copies)
	if err != nil {
		return round, err
	}
	if err := p.CheckNotFull(ctx, partition); err != nil {
		return round, err
	}
	round.Folders = len(folders)
	for _, f := range folders {
		old, exists := copies[f.UniqueID]
		if !exists {
			old = cyrusadmin.Folder{Name: f.Name, Partition: partition}
		}
		if err := p.update(ctx, f, old, allowLarge, &round); err != nil {
			return round, fmt.Errorf("copying %s: %w", f.Name, err)
		}
	}
	return round, p.unstage(ctx)
}

// readBoth returns the root's folders and their copies. It fails if the target has another root of that name.
func (p *Pair) readBoth(ctx context.Context, root mbox.Name) (folders, found []cyrusadmin.Folder, err error) {
	// The target is read first. So the source's state is never the older one, and the target's is not that of a user who has
	// already arrived.
	if found, err = p.Target.Folders(ctx, root); err != nil {
		return nil, nil, at(p.Target, err)
	}
	if folders, err = p.sourceFolders(ctx, root); err != nil {
		return nil, nil, err
	}
	if len(found) > 0 && found[0].Name == root && found[0].UniqueID != folders[0].UniqueID {
		return nil, nil, fmt.Errorf("%w: %s has another %s", ErrForeignCopy, server(p.Target), root)
	}
	return folders, found, nil
}

// ensureRoot adds the root without messages to the copies if they lack it, and returns its partition. That partition is then
// known to exist.
func (p *Pair) ensureRoot(ctx context.Context, f cyrusadmin.Folder, copies map[string]cyrusadmin.Folder) (partition string, err error) {
	if copied, ok := copies[f.UniqueID]; ok {
		return copied.Partition, nil
	}
	f = f.Partial(0, 1)
	f.Partition = cmp.Or(p.Partition, f.Partition)
	copies[f.UniqueID] = f
	return f.Partition, keepSeen(ctx, p.Target, f.Name, nil, func() error { return p.written(p.Target.Apply(ctx, f, nil)) })
}

// update copies one folder if that is necessary and allowed.
func (p *Pair) update(ctx context.Context, f, old cyrusadmin.Folder, allowLarge func() bool, round *Round) error {
	if f.SameMessages(old) && f.ACL == old.ACL {
		round.Equal++
		return nil
	}
	var count uint32
	var err error
	if f.LastUID > LargeFolder {
		count, err = p.Source.MessageCount(ctx, f.Name)
	}
	switch {
	case err != nil:
		err = at(p.Source, err)
	case count <= LargeFolder:
		err = p.copyFolder(ctx, f, old)
	case old.ModSeq > 1 && old.ModSeq < f.ModSeq && old.LastUID <= f.LastUID && f.LastUID-old.LastUID <= smallBacklog:
		return nil
	case allowLarge == nil || allowLarge():
		err = p.copyFolder(ctx, f, old)
	default:
		round.Postponed = append(round.Postponed, f.Name)
	}
	if errors.Is(err, errUnfinished) || errors.Is(err, cyrusadmin.ErrNoMailbox) || errors.Is(err, cyrusadmin.ErrChecksum) {
		round.Unfinished = append(round.Unfinished, f.Name)
		return nil
	}
	return err
}

// alignNames removes and renames copies as the user has done at the source. It returns the remaining ones by unique ID.
func (p *Pair) alignNames(ctx context.Context, folders, found []cyrusadmin.Folder) (map[string]cyrusadmin.Folder, error) {
	wanted, copies, taken := byUniqueID(folders), byUniqueID(found), byName(found)
	drop := func(f cyrusadmin.Folder) error {
		delete(copies, f.UniqueID)
		delete(taken, f.Name)
		return p.remove(ctx, p.Target, f.Name)
	}
	var misnamed []cyrusadmin.Folder
	for _, f := range slices.Backward(found) {
		if w, ok := wanted[f.UniqueID]; ok && w.Name != f.Name {
			misnamed = append(misnamed, f)
		} else if !ok {
			if err := drop(f); err != nil {
				return nil, err
			}
		}
	}
	for len(misnamed) > 0 {
		i := slices.IndexFunc(misnamed, func(f cyrusadmin.Folder) bool { return taken[wanted[f.UniqueID].Name].Name == "" })
		f, renamed := misnamed[max(i, 0)], false
		misnamed = slices.Delete(misnamed, max(i, 0), max(i, 0)+1)
		name := wanted[f.UniqueID].Name
		if i >= 0 {
			if err := p.guard(ctx, p.Target, f.Name); err != nil {
				return nil, err
			}
			err := p.Target.LocalRename(ctx, f, name)
			if _, refused := errors.AsType[*imapclient.StatusError](err); err != nil && !refused {
				return nil, at(p.Target, err)
			}
			renamed = err == nil
		}
		if !renamed { // folders have swapped names, or Cyrus cannot undelete one: it is copied again
			if err := drop(f); err != nil {
				return nil, err
			}
			continue
		}
		delete(taken, f.Name)
		f.Name = name
		copies[f.UniqueID], taken[name] = f, f
	}
	return copies, nil
}
