package relay

import (
	"context"
	"time"

	"murder/cluster/consensus/lineage"
	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
)

// releaseEvery spaces the attempts of releaseID, each of which can list all mailboxes of the replica.
const releaseEvery = 30 * time.Second

// releaseID lets a replica accept a folder that it has under an earlier name, or that was undeleted after the replica's own
// cyr_expire had purged it. Cyrus would refuse that for ever, and replicate nothing else.
func (c *session) releaseID(name mbox.Name) {
	if due := c.claimRelease(name, time.Now()); !due {
		return
	}

	released, err := c.release(name)
	if err != nil {
		c.host.Log.Info("cannot check why a replica refuses a mailbox", "backend", c.backend, "mailbox", name, "err", err)
	} else if released {
		c.host.Log.Info("freed the unique ID of a mailbox that the replica has refused", "backend", c.backend, "mailbox", name)
	}
}

// claimRelease admits another name at once, because an undeleted user has many folders.
func (c *session) claimRelease(name mbox.Name, now time.Time) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	b := c.historyOf(c.backend)
	if b.released == name && now.Sub(b.lastRelease) < releaseEvery {
		return false
	}

	b.released, b.lastRelease = name, now
	return true
}

func (c *session) release(name mbox.Name) (bool, error) {
	var original cyrusadmin.Folder
	err := c.query(c.ctx, c.backend, func(ctx context.Context, client *cyrusadmin.Client) (err error) {
		original, err = client.Folder(ctx, name)
		return err
	})
	if err != nil {
		return false, err
	}

	replica, err := c.dialForRepair(c.ctx) // a listing can exceed queryLimit
	if err != nil {
		return false, err
	}
	defer replica.Close()

	copies, err := replica.FoldersByID(c.ctx, []string{original.UniqueID})
	if err != nil {
		return false, err
	}
	if len(copies) == 1 && copies[0].Name != name {
		return c.repeatRename(replica, copies[0], original)
	}
	return replica.ReleasePurgedID(c.ctx, original)
}

// repeatRename gives the replica's copy of a folder its present name. After an error, sync_client retries each user separately,
// and so no longer sees a rename from one user to another (sync_support.c, sync_do_user).
func (c *session) repeatRename(replica *cyrusadmin.Client, copied, original cyrusadmin.Folder) (bool, error) {
	// Two users' folders can have one unique ID, so the map must have seen this rename.
	v := c.host.State()
	_, mapped := v.Get(copied.Name)
	left := lineage.Read(v, 0).Last[copied.Name]
	renamed := !mapped && left != nil && left.Name == original.Name && copied.Identity() == original.Identity()
	tombstone, _ := v.Tombstone(copied.Name)
	undone := mbox.Unwitnessed(tombstone.Session) // by a restore of the backend
	if !renamed || undone || original.Name.IsInbox() || copied.Name.IsInbox() {
		return false, nil
	}

	err := replica.LocalRename(c.ctx, copied, original.Name)
	return err == nil, err
}
