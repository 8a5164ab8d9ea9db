package replication

import (
	"context"
	"errors"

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
