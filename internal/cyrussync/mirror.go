package cyrussync

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
)

// Superseded reports whether the target has the root of the source's folders under any name, and has had all their messages.
func (p *Pair) Superseded(ctx context.Context, fo Failover, folders []cyrusadmin.Folder) (bool, error) {
	found, err := p.Target.FoldersByID(ctx, slices.Collect(maps.Keys(byUniqueID(folders))))
	homes := byUniqueID(found)
	had := fo.received(homes[folders[0].UniqueID])
	if err != nil || len(had) == 0 {
		return false, at(p.Target, err)
	}
	err = p.lowerToCommon(ctx, had, folders, homes)
	return err == nil && !slices.ContainsFunc(folders, func(f cyrusadmin.Folder) bool { return !had.covers(f) }), err
}

// HasAllMail reports whether the target's root has every message of the source's folders, if only as expunged or in a deleted
// folder. It trusts no UID, so a message that the user has purged counts as lacking. It also fails with ErrLost or ErrReplicaBehind.
func (p *Pair) HasAllMail(ctx context.Context, root mbox.Name, folders []cyrusadmin.Folder) (bool, error) {
	d := Deletion{Site: p.Site, Copy: p.Source, InUse: p.Target, Root: root, Folders: folders, TempDir: p.TempDir,
		Had: func(_, _ cyrusadmin.Folder) uint32 { return 0 }}
	if err := d.checkNotLost(ctx); err != nil {
		return false, err
	}
	found, err := d.compare(ctx)
	if err == nil && found.onlyReplica {
		err = found.Err()
	}
	return err == nil && len(found.Doubts) == 0, err
}

// Mirror follows a complete Rescue. It gives the source, the old server, the state that the target has of a root, so that it can be
// the target's replica. Otherwise Cyrus would take the old server's late changes for the newer ones, and copy them back
// (sync_support.c, mailbox_full_update).
//
// rescued are the source's folders as they were before the Rescue, and served are the target's names. A folder is copied again only if
// its late changes cannot be undone; of the others, only what is new at the target is sent.
func (p *Pair) Mirror(ctx context.Context, fo Failover, root mbox.Name, rescued []cyrusadmin.Folder, served []mbox.Name) (Traffic, error) {
	back := &Pair{Source: p.Target, Target: p.Source, Site: p.Site, TempDir: p.TempDir, staged: map[stagedFile]bool{}, mirrors: true}
	folders, err := back.Source.FoldersAmong(ctx, root, slices.Concat(served, names(rescued)))
	if err == nil {
		err = back.record(root, folders)
	}
	if err != nil {
		return Traffic{}, at(back.Source, err)
	}
	found, err := back.Target.States(ctx, names(rescued))
	if err != nil {
		return Traffic{}, at(back.Target, err)
	}
	before := byUniqueID(rescued)
	for _, f := range found {
		if f.LastUID != before[f.UniqueID].LastUID {
			return Traffic{}, errStillReceives(f.Name, back.Target)
		}
	}
	copies, err := back.mirrorNames(ctx, root, folders, found)
	if err != nil {
		return Traffic{}, err
	}
	reached := received{}
	for _, f := range folders {
		if err := back.mirrorFolder(ctx, folders[0], f, copies); err != nil {
			return back.sent, fmt.Errorf("copying %s: %w", f.Name, err)
		}
		reached[f.UniqueID] = markOf(f)
	}
	if err := errors.Join(back.unstage(ctx), back.copyMeta(ctx, root, folders)); err != nil {
		return back.sent, err
	}
	// A repeated Rescue must not take what was just copied for late mail.
	_, err = fo.advance(ctx, back.Source, root, func(had received) { maps.Copy(had, reached) })
	return back.sent, at(back.Source, err)
}

func errStillReceives(name mbox.Name, c *cyrusadmin.Client) error {
	return fmt.Errorf("%w: %s still receives mail on %s; stop the MTA that delivers it, and repeat the command", ErrKept, name, server(c))
}

// hadAll is Deletion.Had after a complete Rescue.
func hadAll(f, _ cyrusadmin.Folder) uint32 { return f.LastUID }

// dropRescued deletes a folder of the target, all of whose messages the source has had.
func (p *Pair) dropRescued(ctx context.Context, root mbox.Name, f cyrusadmin.Folder) error {
	return Delete(ctx, Deletion{Site: p.Site, Copy: p.Target, InUse: p.Source, Root: root, Folders: []cyrusadmin.Folder{f}, TempDir: p.TempDir,
		IDs: p.ReturnedIDs, Had: hadAll, inMove: true})
}

// mirrorNames renames and deletes the target's folders as the user has done at the source. It returns the rest by unique ID.
func (p *Pair) mirrorNames(ctx context.Context, root mbox.Name, folders, found []cyrusadmin.Folder) (map[string]cyrusadmin.Folder, error) {
	wanted, taken, copies := byUniqueID(folders), byName(found), byUniqueID(found)
	for _, f := range slices.Backward(found) {
		to := wanted[f.UniqueID].Name
		if to == f.Name {
			continue
		}
		if _, inUse := taken[to]; to != "" && !inUse {
			if err := p.Target.LocalRename(ctx, f, to); err == nil {
				delete(taken, f.Name)
				f.Name = to
				taken[to], copies[f.UniqueID] = f, f
				continue
			} else if !IsRefusal(err) {
				return nil, at(p.Target, err)
			}
		}
		if err := p.dropRescued(ctx, root, f); err != nil {
			return nil, err
		}
		delete(taken, f.Name)
		delete(copies, f.UniqueID)
	}
	return copies, nil
}

func (p *Pair) mirrorFolder(ctx context.Context, root, f cyrusadmin.Folder, copies map[string]cyrusadmin.Folder) (err error) {
	if old, exists := copies[f.UniqueID]; exists {
		// An MTA may have delivered directly while the user's other folders were copied.
		rescued := old.LastUID
		if old, err = p.Target.Folder(ctx, old.Name); err != nil {
			return at(p.Target, err)
		}
		if old.LastUID != rescued {
			return errStillReceives(old.Name, p.Target)
		}

		switch {
		case old.IsEmptied(f): // Cyrus never lowers a UIDVALIDITY (sync_support.c, sync_apply_mailbox)
			err = ErrCopyChanged
		case f.CRC != 0 && f.CRC == old.CRC && f.AnnotationCRC == old.AnnotationCRC: // no message list is needed
			err = p.written(p.Target.Apply(ctx, f.Replacing(old), nil))
		default:
			err = p.copyFolder(ctx, f, old)
		}
		if !errors.Is(err, ErrCopyChanged) && !errors.Is(err, cyrusadmin.ErrChecksum) && !errors.Is(err, errUnfinished) {
			return err
		}
		// Replication can neither take back a flag with a higher mod-sequence, nor an expunge.
		if old, err = p.Target.Folder(ctx, old.Name); err != nil {
			return at(p.Target, err)
		}
		if err := p.dropRescued(ctx, root.Name, old); err != nil {
			return err
		}
		delete(copies, f.UniqueID)
	}
	return p.copyWhole(ctx, f, copies, root.Name, root.UniqueID)
}
