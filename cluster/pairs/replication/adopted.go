package replication

import (
	"context"
	"time"

	"murder/cluster/pairs/diff"
	"murder/fsm"
	"murder/internal/cyrussync"
)

// queueAdopted has the next rounds compare the mailboxes that the map has given to the backend, as after a conflict or a restore
// of the map. No sweep has covered them, and no sync log has them. Cyrus reserves a name first if it creates the mailbox.
func (c *comparer) queueAdopted(ctx context.Context, v *fsm.View) {
	for c.followed < v.Index() {
		changes, next, err := c.host.Changes(ctx, c.followed)
		if err != nil || len(c.adopted) > maxDifferences { // a sweep finds them too
			c.followed, c.adopted, c.sweepAgain = v.Index(), nil, true
			break
		}

		c.followed = next
		for _, change := range changes {
			arrived := diff.Covers(v, c.backend, change.Entry) && change.Old.Server() != c.backend
			_, moving := v.MoveOf(change.Name) // a move waits for the replica itself
			if arrived && !moving && !cyrussync.IsProbe(change.Name) {
				c.adopted = append(c.adopted, change.Name)
			}
		}
	}

	if c.sweepAgain && c.cursor == "" { // one that is under way must be able to end
		c.sweepAgain, c.due = false, time.Time{}
	}
}
