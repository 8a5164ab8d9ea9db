package cyrussync

import (
	"context"
	"fmt"
	"slices"
	"time"

	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
)

// OnlyOnReplica describes mail of a root that the source's replica has and the source lacks, or returns "". A move would destroy
// it: XFER logs the deletion of the user, and the replica repeats that (Cyrus: sync_support.c, sync_apply_unuser).
func (p *Pair) OnlyOnReplica(ctx context.Context, x *Index, replica *cyrusadmin.Client, root mbox.Name) (string, error) {
	copies, err := p.readCopies(ctx, x, replica, root) // first, because mail may arrive in between
	if err != nil || len(copies) == 0 {
		return "", err
	}
	originals, err := p.Source.States(ctx, names(copies))
	if err == nil && firstBehind(copies, originals) != "" { // the replica may not have heard of a rename, or of a delayed deletion
		originals, err = p.Index.folders(ctx, p.Source, root, time.Time{}, nil)
	}
	if err != nil {
		return "", at(p.Source, err)
	}

	byID := byUniqueID(originals)
	for _, f := range copies {
		mail, err := p.onlyInCopy(ctx, replica, f, byID[f.UniqueID])
		if mail != "" || err != nil {
			return mail, err
		}
	}
	return "", nil
}

// readCopies returns the folders with mail that a replica has of a root, also under an earlier name.
func (p *Pair) readCopies(ctx context.Context, x *Index, replica *cyrusadmin.Client, root mbox.Name) ([]cyrusadmin.Folder, error) {
	found, err := p.Source.States(ctx, []mbox.Name{root})
	if err != nil || len(found) == 0 { // the copy reports a missing root
		return nil, at(p.Source, err)
	}
	name, err := nameOnReplica(ctx, replica, found[0])
	if name == "" {
		return nil, at(replica, err)
	}

	// A restore ends the source's listing, and its push removes newer folders from the map. An older listing would miss those.
	var since time.Time
	if root.IsInbox() {
		l, err := x.recent(ctx, p.Source, since)
		if err != nil {
			return nil, at(p.Source, err)
		} else if l != nil {
			since = l.taken
		}
	}
	if name != root { // the map no longer has these names
		x = nil
	}

	copies, err := x.folders(ctx, replica, name, since, nil)
	return slices.DeleteFunc(copies, func(f cyrusadmin.Folder) bool {
		return f.LastUID == 0 || isScripts(f) || replica.Namespace().IsDeleted(f.Name)
	}), at(replica, err)
}

// nameOnReplica returns "" if a replica lacks a root, or has only an earlier owner's.
func nameOnReplica(ctx context.Context, replica *cyrusadmin.Client, root cyrusadmin.Folder) (mbox.Name, error) {
	found, err := replica.States(ctx, []mbox.Name{root.Name})
	if err != nil {
		return "", err
	}
	if len(found) > 0 && (found[0].UniqueID == root.UniqueID || found[0].UIDValidity >= root.UIDValidity) {
		return root.Name, nil
	}

	found, err = replica.FoldersByID(ctx, []string{root.UniqueID})
	if err != nil || len(found) == 0 {
		return "", err
	}
	return found[0].Name, nil
}

// onlyInCopy describes mail in a replica's folder that the original has never had. That is zero if the source did not show it.
func (p *Pair) onlyInCopy(ctx context.Context, replica *cyrusadmin.Client, f, original cyrusadmin.Folder) (mail string, _ error) {
	if original.Name == "" {
		unreadable, err := FirstUnreadable(ctx, p.Source, []mbox.Name{f.Name})
		if err != nil || unreadable != "" { // the move fails on that folder, with other advice
			return "", at(p.Source, err)
		}
		return string(f.Name), nil
	}
	if f.LastUID <= original.LastUID && !f.RecordsDiffer(original) {
		return "", nil
	}

	// A restored backend gives the UIDs of lost messages to new ones.
	err := p.zip(ctx, replica, f.Name, p.Source, original.Name, func(r, same cyrusadmin.Record) {
		lacking := same.UID == 0 && r.UID > original.LastUID || same.UID != 0 && same.GUID != r.GUID
		if r.UID != 0 && !r.Expunged() && lacking {
			mail = fmt.Sprintf("the message with UID %d in %s", r.UID, f.Name)
		}
	})
	return mail, err
}
