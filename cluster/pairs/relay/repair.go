package relay

import (
	"context"
	"time"

	"murder/internal/csync"
	"murder/internal/cyrusadmin"
)

// repairLimit is how long sync_client waits for a repair.
const repairLimit = 45 * time.Second

// repairBefore takes a command before it is forwarded.
func (c *session) repairBefore(r csync.Request) {
	c.placeRefused()
	c.followMerge(r)
	c.followLeftovers(r)
	if listed := c.lookup.sent(r); len(listed) > 1 {
		c.resolveCycles(listed)
	}
	c.avoidCrash(r)
	c.placeOrphan(r)
	c.awaitPlacement(r)
	c.saveSubscriptions(r)
}

// withPair logs in to both servers as their administrator.
func (c *session) withPair(do func(ctx context.Context, backend, replica *cyrusadmin.Client) error) error {
	ctx, cancel := context.WithTimeout(c.ctx, repairLimit)
	defer cancel()

	backend, err := c.admin.Dial(ctx, c.backend)
	if err != nil {
		return err
	}
	defer backend.Close()

	replica, err := c.dialForRepair(ctx)
	if err != nil {
		return err
	}
	defer replica.Close()
	return do(ctx, backend, replica)
}

// dialForRepair returns a client that changes the replica only while the session may.
func (c *session) dialForRepair(ctx context.Context) (*cyrusadmin.Client, error) {
	replica, err := c.admin.Dial(ctx, c.replica)
	if err != nil {
		return nil, err
	}
	replica.Guard = c.checkLease
	return replica, nil
}
