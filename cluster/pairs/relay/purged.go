package relay

import (
	"context"
	"time"

	"murder/internal/csync"
	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
)

// Cyrus 3.12 forgets the unique ID of a mailbox that it purges or deletes at once (mboxlist.c, mboxlist_deletemailbox). If the
// replica still reports that mailbox, sync_client fails with "no tombstone for deleted mailbox" (sync_support.c, do_folders). For
// a shared mailbox it then repeats the log file for ever (do_mailboxes).
//
// So the relay leaves such a mailbox out of the replica's response. That deletes nothing: a logged deletion is still replicated
// (do_unmailbox), and the replica's own cyr_expire purges its deleted mailboxes. A tombstone on the backend would help too, but
// would destroy the replica's copy, which may be the last.

// hidePurged acts only on a session that follows a failure on the backend. sync_client begins that at once.
func (c *session) hidePurged(replica *csync.Replica) {
	c.mu.Lock()
	stuck := c.failures.stuck
	c.mu.Unlock()
	if stuck.failure != nil || time.Since(stuck.last) > refusalAge {
		return
	}

	replica.OmitMailboxes(func(name, id string) bool {
		purged := c.dialogue.listsMailboxes() && c.isPurged(mbox.Name(name), id)
		if purged {
			c.host.Log.Info("replication skips a shared mailbox that the backend has purged", "backend", c.backend, "mailbox", name)
			c.addLeftover(mbox.Name(name))
		}
		return purged
	})
}

func (d *dialogue) listsMailboxes() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.request.Kind == "GET MAILBOXES"
}

// isPurged reports whether a backend with that fault has a shared mailbox under no name. The map must agree, because Cyrus also
// omits a mailbox that it cannot open.
func (c *session) isPurged(name mbox.Name, id string) (purged bool) {
	e, _ := c.host.State().Get(name)
	if e.Location.Server() == c.backend || !isShared(c.admin.Namespace(), string(name)) {
		return false
	}

	err := c.query(c.ctx, c.backend, func(ctx context.Context, client *cyrusadmin.Client) error {
		v, err := client.Version(ctx)
		if err != nil || v.OlderSeries(cyrusadmin.Version{3, 12}) {
			return err
		}
		folders, err := client.FoldersByID(ctx, []string{id})
		purged = len(folders) == 0
		return err
	})
	return purged && err == nil // otherwise sync_client fails, and tries again
}
