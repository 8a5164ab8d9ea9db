package cyrussync

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
)

// RemoveCopy deletes the target's copy of the root, if the source has the root. A copy that is not of the source's
// mailbox is ErrForeignCopy, and one with a message that the source never had is ErrCopyChanged, unless foreign is set.
func (p *Pair) RemoveCopy(ctx context.Context, root mbox.Name, foreign bool) error {
	copies, err := p.Target.Folders(ctx, root) // first, as in Copy
	if err != nil || len(copies) == 0 {
		return at(p.Target, err)
	}
	original, err := p.Source.Folder(ctx, root)
	if errors.Is(err, cyrusadmin.ErrNoMailbox) {
		err = fmt.Errorf("%s: %w, so the copy on %s is kept", root, ErrNotAtSource, server(p.Target))
	}
	if err != nil {
		return at(p.Source, err)
	}
	if !foreign && copies[0].Name == root && copies[0].UniqueID != original.UniqueID {
		return fmt.Errorf("%w: %s has another %s", ErrForeignCopy, server(p.Target), root)
	}
	for _, f := range copies { // all of them, so that nothing is removed if one is in use
		if err := p.guard(ctx, p.Target, f.Name); err != nil {
			return err
		}
	}
	if !foreign {
		if err := p.checkOnlyCopies(ctx, root, copies); err != nil {
			return err
		}
	}
	user, isUser := owner(root)
	for _, f := range slices.Backward(copies) {
		if !isUser || f.Name != root {
			if err := p.remove(ctx, p.Target, f.Name); err != nil {
				return err
			}
		}
	}
	if !isUser || copies[0].Name != root {
		return nil
	}
	return keepSeen(ctx, p.Target, root, copies, func() error {
		if err := p.guard(ctx, p.Target, root); err != nil {
			return err
		}
		return at(p.Target, p.Target.LocalRemoveUser(ctx, user))
	})
}

// checkOnlyCopies fails with ErrCopyChanged if a message has been added to a copy. An MTA that bypasses the frontends can do
// that, above all when a user moves back.
func (p *Pair) checkOnlyCopies(ctx context.Context, root mbox.Name, copies []cyrusadmin.Folder) error {
	folders, err := p.sourceFolders(ctx, root)
	if err != nil {
		return err
	}
	if err := p.checkOnlyCopiedFolders(copies); err != nil {
		return err
	}
	originals := byUniqueID(folders)
	for _, f := range copies {
		if original, ok := originals[f.UniqueID]; ok && f.LastUID > 0 && !original.SameMessages(f) {
			if err := p.checkOnlyCopy(ctx, original.Name, f.Name); err != nil {
				return err
			}
		}
	}
	return nil
}

// checkOnlyCopiedFolders fails with ErrCopyChanged if the target has a folder with mail that the source is not known to have had.
// That can also be one that the source deleted and purged before this Pair was opened: nothing tells them apart.
func (p *Pair) checkOnlyCopiedFolders(copies []cyrusadmin.Folder) error {
	for _, f := range copies {
		// XFER from a release that stores scripts as files creates their folder at the target.
		if f.LastUID > 0 && p.sourceHad[f.UniqueID] == "" && !isScripts(f) && !p.Target.Namespace().IsDeleted(f.Name) {
			return fmt.Errorf("%w: only %s has %s", ErrCopyChanged, server(p.Target), f.Name)
		}
	}
	return nil
}

func (p *Pair) checkOnlyCopy(ctx context.Context, original, copied mbox.Name) error {
	var lists [2]*cyrusadmin.FolderReader
	for i, c := range []*cyrusadmin.Client{p.Target, p.Source} { // the source must not be older
		list, err := p.dump(ctx, c, []mbox.Name{copied, original}[i])
		if err != nil {
			return err
		}
		defer list.close()
		if lists[i], err = cyrusadmin.NewFolderReader(list.reader()); err != nil {
			return at(c, err)
		}
	}
	return merge(lists[0], lists[1], func(r, source cyrusadmin.Record) error {
		if r.UID != 0 && !r.Expunged() && (r.UID > lists[1].Folder.LastUID || source.UID != 0 && source.GUID != r.GUID) {
			return fmt.Errorf("%w: only %s has the message with UID %d in %s", ErrCopyChanged, server(p.Target), r.UID, copied)
		}
		return nil
	})
}

// wipeACL marks the empty folders that Wipe creates, so that it recognizes them after a crash.
const wipeACL mbox.ACL = "murder-wipe\tl\t"

// Wipe deletes the files that XFER has left at the source: all of them before Cyrus 3.6.3 and 3.8.1 (Cyrus issue 4370).
// The pair's target is the backend that holds the user now. Wipe refuses unless that has the inbox with the summary's unique
// ID, and the source has no mailbox of the user.
//
// No command reaches these files. So each folder is created again, empty and with its old unique ID, and then deleted.
// The files of a folder that no longer exists at the holder, not even as a deleted one, stay.
func (p *Pair) Wipe(ctx context.Context, root mbox.Name, moved Summary) error {
	if !root.IsInbox() {
		return nil // MoveShared leaves nothing
	}
	folders, err := p.Target.Folders(ctx, root)
	if err != nil {
		return at(p.Target, err)
	}
	if len(folders) == 0 || folders[0].Name != root || folders[0].UniqueID != moved.UniqueID {
		return fmt.Errorf("%s does not have the %s that was moved, so its old files on %s are kept", server(p.Target), root, server(p.Source))
	}
	if err := p.removeEmpty(ctx, root); err != nil {
		return err
	}
	for _, partition := range moved.Partitions {
		for _, f := range folders {
			if err := p.guard(ctx, p.Source, f.Name); err != nil {
				return err
			}
			if err := p.Source.Apply(ctx, cyrusadmin.EmptyFolder(f.Name, f.UniqueID, partition, wipeACL), nil); err != nil {
				return at(p.Source, fmt.Errorf("wiping %s: %w", f.Name, err))
			}
		}
		if err := p.removeEmpty(ctx, root); err != nil {
			return err
		}
	}
	return nil
}

// removeEmpty deletes the folders that Wipe has created. It fails if the source has any other, or one has received mail.
func (p *Pair) removeEmpty(ctx context.Context, root mbox.Name) error {
	inUse := func(f cyrusadmin.Folder) error {
		if f.ACL == wipeACL && f.LastUID == 0 {
			return nil
		}
		return fmt.Errorf("%s has %s, so nothing is wiped there", server(p.Source), f.Name)
	}
	folders, err := p.Source.Folders(ctx, root)
	if err != nil {
		return at(p.Source, err)
	}
	for _, f := range folders {
		if err := inUse(f); err != nil {
			return err
		}
	}
	for _, f := range slices.Backward(folders) {
		if f.Name == root { // again, because an MTA that bypasses the frontends can deliver to it
			if f, err = p.Source.Folder(ctx, root); err != nil {
				return at(p.Source, err)
			}
			if err := inUse(f); err != nil {
				return err
			}
		}
		if err := p.remove(ctx, p.Source, f.Name); err != nil {
			return err
		}
	}
	return nil
}
