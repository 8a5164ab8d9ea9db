package replication

import (
	"context"
	"errors"

	"murder/cluster/pairs/diff"
	"murder/internal/cyrussync"
	"murder/internal/mbox"
)

var errSpoolFails = errors.New("the backend has a failing spool")

// omitted returns the mailboxes that a backend has left out of a reading, although the map has them there.
func (m *Monitor) omitted(backend mbox.Server, names []mbox.Name, atBackend diff.Positions) (left []mbox.Name) {
	v := m.host.State()
	for _, name := range names {
		if _, opened := atBackend[name]; opened {
			continue
		}
		if e, _ := v.Get(name); diff.Covers(v, backend, e) {
			left = append(left, name)
		}
	}
	return left
}

// checkOmitted fails if a failing spool is why the backend has newly omitted mailboxes. The replica would otherwise seem to
// be ahead in them, and what it is known to lack would be forgotten just before a failover.
func (m *Monitor) checkOmitted(ctx context.Context, backend mbox.Server, omitted []mbox.Name, atReplica diff.Positions, known differences) error {
	for _, name := range omitted {
		_, copied := atReplica[name]
		d, differs := known[name]
		if d.ahead || !copied && !differs {
			continue
		}

		test, err := m.cfg.Backends.Health.TestSpool(ctx, backend)
		if err == nil && test.Failing() {
			return errSpoolFails
		}
		return err
	}
	return nil
}

// noteUnreadable finds a mailbox that the backend has omitted although it has not been deleted. Nothing shows that the replica
// has its mail.
func (c *completion) noteUnreadable(ctx context.Context, omitted []mbox.Name) error {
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
