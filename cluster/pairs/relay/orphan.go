package relay

import (
	"context"
	"slices"

	"murder/internal/csync"
	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
)

// Cyrus creates missing parents from the bottom up, and stops at a quota on folders (mboxlist.c, mboxlist_update_intermediaries).
// That leaves an orphan: a folder with a missing level above it. Before 3.12, a replica that creates an orphan adds parents that
// the backend does not have, or fails at the quota and keeps a hollow record (sync_support.c, sync_apply_mailbox).
//
// A replicated rename adds no parents (sync_apply_rename). So the relay creates the empty folder higher up, and renames it.

// placeOrphan takes a command before it is forwarded. It costs one query for each new nested folder.
func (c *session) placeOrphan(r csync.Request) {
	name := mbox.Name(r.Mailbox)
	if r.Kind != "APPLY MAILBOX" || c.lookup.hasListed(r) || len(levelsAbove(name)) == 0 {
		return
	}

	var missing mbox.Name
	err := c.query(c.ctx, c.replica, func(ctx context.Context, replica *cyrusadmin.Client) (err error) {
		if replica.HasSieveFolders() { // see withPlacement
			missing, err = highestMissing(ctx, replica, name)
		}
		return err
	})
	if err == nil && missing != "" {
		err = c.withPlacement(func(ctx context.Context, p *placement) error { return p.place(ctx, name) })
	}
	if err != nil { // replication must not depend on imapd
		c.host.Log.Info("cannot prepare the replica for a nested folder", "backend", c.backend, "mailbox", name, "err", err)
	}
}

// createOrphan leaves the messages to sync_client. If it is interrupted, place finishes the rename.
func (p *placement) createOrphan(ctx context.Context, original cyrusadmin.Folder, missing mbox.Name) error {
	temporary := original
	temporary.Name = missing
	temporary.Name = cyrusadmin.SwapName(temporary)

	limit, err := p.target.FolderLimit(ctx, temporary.Name)
	if err != nil {
		return err
	}
	if err := p.target.CreateBeyondLimit(ctx, limit, temporary); err != nil {
		return err
	}
	return p.rename(ctx, pendingRename{temporary, original.Name})
}

// highestMissing returns the highest of levelsAbove that a server lacks, or "".
func highestMissing(ctx context.Context, server *cyrusadmin.Client, name mbox.Name) (mbox.Name, error) {
	levels := levelsAbove(name)
	present, err := server.States(ctx, levels)
	if err != nil {
		return "", err
	}

	for _, level := range slices.Backward(levels) {
		if !slices.ContainsFunc(present, func(f cyrusadmin.Folder) bool { return f.Name == level }) {
			return level, nil
		}
	}
	return "", nil
}

// levelsAbove lists the names between a user's folder and the inbox, nearest first. Other mailboxes get no parents from a replica.
func levelsAbove(name mbox.Name) (levels []mbox.Name) {
	for level, ok := name.Parent(); ok; level, ok = level.Parent() {
		if level.IsInbox() {
			return levels
		}
		levels = append(levels, level)
	}
	return nil
}
