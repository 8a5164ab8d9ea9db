package cyrussync

import (
	"context"
	"slices"
	"time"

	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
)

// OnlyOnReplica describes mail of a root that the source's replica has and the source lacks, or returns "". A move would destroy
// it: XFER logs the deletion of the user, and the replica repeats that (Cyrus: sync_support.c, sync_apply_unuser).
func (p *Pair) OnlyOnReplica(ctx context.Context, replica *cyrusadmin.Client, root mbox.Name) (string, error) {
	// A restore ends the source's listing, and its push removes newer folders from the map. An older listing would miss those.
	var since time.Time
	if root.IsInbox() {
		l, err := p.Index.recent(ctx, p.Source, since)
		if err != nil {
			return "", at(p.Source, err)
		} else if l != nil {
			since = l.taken
		}
	}

	// The replica is read first, because mail may arrive in between.
	copies, err := p.Index.folders(ctx, replica, root, since, nil)
	if err != nil {
		return "", at(replica, err)
	}
	originals, err := p.Source.FoldersAmong(ctx, root, names(copies))
	if err != nil || len(originals) == 0 || originals[0].Name != root { // the copy reports a missing root
		return "", at(p.Source, err)
	}

	copies = slices.DeleteFunc(copies, func(f cyrusadmin.Folder) bool { return f.LastUID == 0 || replica.Namespace().IsDeleted(f.Name) })
	ofEarlierOwner := len(copies) > 0 && copies[0].Name == root && copies[0].UIDValidity < originals[0].UIDValidity
	if ofEarlierOwner || firstBehind(copies, originals) == "" {
		return "", nil
	}

	// The replica may not have heard of a rename, or of a delayed deletion.
	if originals, err = p.Index.folders(ctx, p.Source, root, time.Time{}, nil); err != nil {
		return "", at(p.Source, err)
	}
	return firstBehind(copies, originals), nil
}
