package relay

import (
	"context"
	"slices"
	"time"

	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
)

// sync_client skips a mailbox that has been renamed since it was logged (sync_support.c, find_reserve_all). Its mail comes with
// the rename, in a later log file, so a barrier can overtake it. But sync_client waits for the lock under which Cyrus removes the
// old name from the map and logs the rename (mailbox.c, mailbox_open_advanced; imapd.c, cmd_rename). So when a name has left the
// map, callers wait for further barriers.

const (
	// renameRounds end before a rename has been replicated: the present one, the one that skips the old name, and the one with the
	// new name. No caller waits for more, or a client that keeps deleting folders would stop all mail.
	renameRounds = 3
	// mapLimit is short, because sync_client waits, and a timeout only costs those rounds.
	mapLimit = 250 * time.Millisecond
)

// rounds delays barriers after a possible rename. A round ends when a barrier arrives that was issued during it.
type rounds struct {
	next  uint64                   // the barrier that ends the present one
	left  int                      // how many must still end
	ended [renameRounds + 1]uint64 // the barriers that ended the latest, oldest first
}

// arrive takes barrier n, and returns the last barrier that may pass.
func (r *rounds) arrive(n, issued uint64, renamed bool) uint64 {
	if renamed {
		r.left = renameRounds
	}
	if n >= r.next {
		copy(r.ended[:], r.ended[1:])
		r.ended[renameRounds], r.next, r.left = n, issued+1, max(0, r.left-1)
	}

	if r.left > 0 {
		return r.ended[0]
	}
	return n
}

// mayHaveRenamed is true unless the map shows that the backend has renamed nothing since the session's last call.
func (c *session) mayHaveRenamed() bool {
	ctx, cancel := context.WithTimeout(c.ctx, mapLimit)
	defer cancel()
	committed, err := c.host.Barrier(ctx)
	if err != nil {
		return true
	}

	index, v := c.mapIndex, c.host.State()
	c.mapIndex = committed
	if index == 0 {
		return true
	}

	removes := func(change mbox.Change) bool {
		return change.State == mbox.Absent && v.CurrentName(change.Old.Server()) == c.backend && !v.InDeletedTree(change.Name)
	}
	for index < committed {
		changes, next, err := c.host.Changes(ctx, index)
		if err != nil || slices.ContainsFunc(changes, removes) {
			return true
		}
		index = next
	}
	return false
}

// awaitSharedRenames waits for that lock in place of sync_client, which does not take it for a shared mailbox in Cyrus 3.6.
func (c *session) awaitSharedRenames() error {
	if c.onlyPersonal {
		return nil
	}

	err := c.query(c.ctx, c.backend, func(ctx context.Context, client *cyrusadmin.Client) error {
		return client.AwaitSharedRenames(ctx)
	})
	c.onlyPersonal = err == nil
	return err
}
