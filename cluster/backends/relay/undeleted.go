package relay

import (
	"context"
	"time"

	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
)

// releaseEvery spaces the attempts of releasePurgedID, each of which can list all mailboxes of the replica.
const releaseEvery = 30 * time.Second

// releasePurgedID lets a replica accept a folder that was undeleted after the replica's own cyr_expire had purged it. Cyrus would
// refuse that for ever, and replicate nothing else.
func (c *session) releasePurgedID(name mbox.Name) {
	if due := c.claimRelease(name, time.Now()); !due {
		return
	}

	released, err := c.release(name)
	if err != nil {
		c.host.Log.Info("cannot check why a replica refuses a mailbox", "backend", c.backend, "mailbox", name, "err", err)
	} else if released {
		c.host.Log.Info("freed the unique ID of a mailbox that the replica has purged", "backend", c.backend, "mailbox", name)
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

	replica, err := c.admin.Dial(c.ctx, c.replica) // a listing can exceed queryLimit
	if err != nil {
		return false, err
	}
	defer replica.Close()
	return replica.ReleasePurgedID(c.ctx, original)
}
