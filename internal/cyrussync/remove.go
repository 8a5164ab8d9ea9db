package cyrussync

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
)

// Origin says what is known about a copy at the target of a move.
type Origin uint8

const (
	// Ours was copied from the source, so a message that the source has dropped since was deleted by the user.
	Ours Origin = iota
	// Inherited was copied from a backend that the source has replaced, or before the source lost data. It may have more mail.
	Inherited
	// Foreign was not made by a move, or has been written to.
	Foreign
	// Forced is any copy that an operator wants deleted, even with mail that exists nowhere else.
	Forced
)

// RemoveCopy deletes the target's copy of the root, if the source has the root. It fails like Delete.
func (p *Pair) RemoveCopy(ctx context.Context, root mbox.Name, origin Origin) error {
	d, err := p.copyDeletion(ctx, root, origin)
	if err != nil || len(d.Folders) == 0 {
		return err
	}
	return keepSeen(ctx, p.Target, root, d.Folders, func() error { return Delete(ctx, d) })
}

// CheckForeignCopy returns the error with which RemoveCopy would keep a Foreign copy, and changes nothing. replicated is set if
// the copy is of the same mailbox as the source's, so that replication may have made it.
func (p *Pair) CheckForeignCopy(ctx context.Context, root mbox.Name) (replicated bool, err error) {
	d, err := p.copyDeletion(ctx, root, Foreign)
	if err != nil || len(d.Folders) == 0 {
		return false, err
	}
	replicated = slices.ContainsFunc(d.Folders, func(f cyrusadmin.Folder) bool { return f.Name == root && p.sourceHad[f.UniqueID] == root })
	found, err := d.Check(ctx)
	if err == nil {
		err = found.Err()
	}
	return replicated, err
}

func (p *Pair) copyDeletion(ctx context.Context, root mbox.Name, origin Origin) (d Deletion, err error) {
	copies, err := p.Target.Folders(ctx, root) // first, as in Copy
	if err != nil || len(copies) == 0 {
		return d, at(p.Target, err)
	}
	folders, err := p.sourceFolders(ctx, root)
	if errors.Is(err, ErrNotAtSource) {
		err = fmt.Errorf("%w, so the copy on %s is kept", err, server(p.Target))
	}
	if err != nil {
		return d, err
	}
	ids, err := CheckIDs(ctx, p.Target, copies)
	if err != nil {
		return d, err
	}

	d = p.ownCopy(root, copies, ids)
	switch d.inMove = false; origin {
	case Ours:
		if copies[0].Name == root && copies[0].UniqueID != folders[0].UniqueID {
			return Deletion{}, fmt.Errorf("%w: %s has another %s", ErrForeignCopy, server(p.Target), root)
		}
	case Inherited, Foreign:
		d.Had = func(cyrusadmin.Folder, cyrusadmin.Folder) uint32 { return 0 }
	case Forced:
		d.Force = true
	}
	return d, nil
}

// ownCopy is the deletion of folders that a move has copied to the target.
func (p *Pair) ownCopy(root mbox.Name, folders []cyrusadmin.Folder, ids IDCheck) Deletion {
	return Deletion{Site: p.Site, Copy: p.Target, InUse: p.Source, Root: root, Folders: folders, IDs: ids, TempDir: p.TempDir, inMove: true, byMove: true,
		Had: func(copied, original cyrusadmin.Folder) uint32 {
			if original.Name == "" && p.isCopied(copied) {
				return copied.LastUID
			}
			return original.LastUID
		}}
}

// isCopied reports whether a folder at the target is known to come from the source. One that the source deleted and purged
// before this Pair was opened is not: nothing tells it from a folder that someone has created there.
func (p *Pair) isCopied(f cyrusadmin.Folder) bool {
	// XFER from a release that stores scripts as files creates their folder at the target.
	return p.sourceHad[f.UniqueID] != "" || isScripts(f) || p.Target.Namespace().IsDeleted(f.Name)
}

// checkOnlyCopiedFolders fails with ErrCopyChanged if the target has a folder with mail that the source is not known to have had.
func (p *Pair) checkOnlyCopiedFolders(copies []cyrusadmin.Folder) error {
	for _, f := range copies {
		if f.LastUID > 0 && !p.isCopied(f) {
			return fmt.Errorf("%w: only %s has %s", ErrCopyChanged, server(p.Target), f.Name)
		}
	}
	return nil
}
