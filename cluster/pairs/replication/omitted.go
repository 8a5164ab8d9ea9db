package replication

import (
	"context"
	"errors"
	"slices"

	"murder/internal/cyrussync"
	"murder/internal/mbox"
)

var errSpoolFails = errors.New("the backend has a failing spool")

// checkOmitted fails if a failing spool is why the backend has newly omitted mailboxes. The replica would otherwise seem to
// be ahead in them, and what it is known to lack would be forgotten just before a failover.
func (c *comparer) checkOmitted(ctx context.Context, names []mbox.Name, atBackend, atReplica map[mbox.Name]Position) error {
	v := c.host.State()
	for _, name := range names {
		_, opened := atBackend[name]
		_, copied := atReplica[name]
		diff, differs := c.diffs[name]
		e, _ := v.Get(name)
		if opened || diff.ahead || !copied && !differs || !c.covers(v, e) {
			continue
		}

		test, err := c.cfg.Backends.Health.TestSpool(ctx, c.backend)
		if err == nil && test.Failing() {
			return errSpoolFails
		}
		return err
	}
	return nil
}

// noteUnreadable finds a mailbox that the backend has omitted although it has not been deleted. Nothing shows that the replica
// has its mail.
func (c *completion) noteUnreadable(ctx context.Context, names []mbox.Name, atBackend map[mbox.Name]Position) error {
	v := c.host.State()
	omitted := slices.DeleteFunc(slices.Clone(names), func(name mbox.Name) bool {
		_, opened := atBackend[name]
		e, _ := v.Get(name)
		return opened || !c.covers(v, e)
	})
	if len(omitted) == 0 {
		return nil
	}

	ctx, cancel := context.WithTimeout(ctx, roundLimit)
	defer cancel()
	name, err := cyrussync.FirstUnreadable(ctx, c.clients[c.backend], omitted)
	if name != "" {
		c.unreadable = append(c.unreadable, name)
	}
	return err
}
