package replication

import (
	"context"
	"time"

	"murder/cluster/consensus/lineage"
	"murder/fsm"
	"murder/internal/mbox"
)

// beforeLostReuse keeps a point's log index where it was while the replica has an earlier owner's mailbox under a name that has
// been reused since. Markers also pass changes that were lost with the sync log, and a failover doubts only names that have
// changed after the index.
//
// It also keeps that of a synchronous pair until the comparison after a restart, because a crash can leave a new mailbox unlogged
// (Cyrus: mboxlist.c, mboxlist_createmailbox). A failover then knows that it was never acknowledged.
func (w *watcher) beforeLostReuse(ctx context.Context, p Point) Point {
	w.mu.Lock()
	since, stuck := w.point.Index, w.point.Diverged
	uncompared := w.point.Interrupted && !w.found.hasAllNames && !w.completed.After(w.failed)
	w.mu.Unlock()
	if since == 0 { // only a full comparison sets the first point
		return p
	}
	if stuck || uncompared && w.host.State().SyncMode(w.backend) != fsm.SyncOff { // the comparison may clear that before the caller stores the point
		p.Index = since
	} else if names := lineage.ReusedRoots(w.host.State(), w.backend, since); len(names) > 0 && !w.hasNoNamesakes(ctx, names) {
		p.Index = since
	}
	return p
}

// hasNoNamesakes reports whether the replica is known to have no other mailbox than the backend under any of the names.
func (w *watcher) hasNoNamesakes(ctx context.Context, names []mbox.Name) bool {
	c := w.newReader()
	defer c.close()
	atBackend, err := c.positions(ctx, w.backend, names)
	if err != nil {
		return false
	}
	atReplica, err := c.positions(ctx, w.replica, names)
	for name, copied := range atReplica {
		if copied.Identity != atBackend[name].Identity {
			return false
		}
	}
	return err == nil
}

// recordCompleted notes that Complete has left no mailbox out. Its connection has lasted from the first read to the last, so it
// has seen the effects of any earlier restart. The monitor's own sweep can end many minutes later.
func (m *Monitor) recordCompleted(backend mbox.Server, lastRead time.Time) {
	w := m.watchers.Of(backend)
	if w == nil {
		return
	}

	w.mu.Lock()
	defer w.mu.Unlock()
	w.completed = lastRead
}
