package relay

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"murder/fsm"
	"murder/internal/csync"
	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
)

// If a folder is renamed and then purged before either is replicated, sync_client looks up its old name, and deletes only the new
// one (sync_support.c, sync_do_mailboxes and do_unmailbox). The replica would keep it, and count as ahead. So for a synchronous pair,
// the relay checks each deleted name that the replica has listed once more.

const (
	// leftoverAfter gives sync_client time to rename or delete the folder itself.
	leftoverAfter = 5 * time.Second
	// leftoverBatch limits how long sync_client waits.
	leftoverBatch = 100
)

// leftover is a name that the replica had after it had left the map.
type leftover struct {
	name mbox.Name
	seen time.Time
}

func (l *lookup) listed() []mbox.Name {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Collect(maps.Keys(l.names))
}

// hasLeft reports whether the backend has removed a name from the map, and still has its owner.
func (c *session) hasLeft(v *fsm.View, name mbox.Name) bool {
	tombstone, deleted := v.Tombstone(name)
	if !deleted || tombstone.Location.Server() != c.backend || !tombstone.ByBackend() || c.admin.Namespace().IsDeleted(name) {
		return false
	}
	inbox, _ := v.Get(fsm.MoveRoot(name))
	return inbox.Location.Server() == c.backend || isShared(c.admin.Namespace(), string(name))
}

// followLeftovers takes a command before it is forwarded. It changes the replica only at a marker, which follows the earlier batches.
func (c *session) followLeftovers(r csync.Request) {
	v := c.host.State()
	if v.SyncMode(c.backend) == fsm.SyncOff || r.Kind == "APPLY RESERVE" || r.Kind == "APPLY RENAME" { // the listing outlasts these
		return
	}
	for _, name := range c.lookup.listed() {
		if c.hasLeft(v, name) {
			c.addLeftover(name)
		}
	}

	if r.User != MarkerUser {
		return
	}
	if err := c.renameLeftovers(c.takeLeftovers(v)); err != nil {
		c.host.Log.Info("cannot rename a deleted folder on the replica", "backend", c.backend, "err", err)
	}
}

func (c *session) addLeftover(name mbox.Name) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if b := c.historyOf(c.backend); len(b.leftovers) < maxListed {
		b.leftovers = append(b.leftovers, leftover{name, time.Now()})
	}
}

func (c *session) takeLeftovers(v *fsm.View) (names []mbox.Name) {
	c.mu.Lock()
	defer c.mu.Unlock()
	b := c.historyOf(c.backend)
	for len(b.leftovers) > 0 && len(names) < leftoverBatch && time.Since(b.leftovers[0].seen) > leftoverAfter {
		if name := b.leftovers[0].name; c.hasLeft(v, name) && !slices.Contains(names, name) {
			names = append(names, name)
		}
		b.leftovers = b.leftovers[1:]
	}
	return names
}

func (c *session) renameLeftovers(names []mbox.Name) error {
	if len(names) == 0 {
		return nil
	}
	var copies []cyrusadmin.Folder
	err := c.query(c.ctx, c.replica, func(ctx context.Context, replica *cyrusadmin.Client) (err error) {
		copies, err = replica.States(ctx, names)
		return err
	})
	if err != nil || len(copies) == 0 {
		return err
	}

	return c.withPlacement(func(ctx context.Context, p *placement) (err error) {
		for _, f := range copies {
			err = errors.Join(err, p.free(ctx, f.Name, nil))
		}
		return err
	})
}
