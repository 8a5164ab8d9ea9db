package replication

import (
	"context"

	"murder/fsm"
	"murder/internal/mbox"
)

// beforeLostReuse keeps a point's log index where it was while the replica has an earlier owner's mailbox under a name that has
// been reused since. Markers also pass changes that were lost with the sync log, and a failover doubts only names that have
// changed after the index.
func (w *watcher) beforeLostReuse(ctx context.Context, p Point) Point {
	w.mu.Lock()
	since, stuck := w.point.Index, w.point.Diverged
	w.mu.Unlock()
	if since == 0 { // only a full comparison sets the first point
		return p
	}
	if stuck { // the comparison may clear that before the caller stores the point
		p.Index = since
	} else if names := ReusedRoots(w.host.State(), w.backend, since); len(names) > 0 && !w.hasNoNamesakes(ctx, names) {
		p.Index = since
	}
	return p
}

// ReusedRoots returns the backend's inboxes and shared mailboxes that were created or moved there after a log index, under a name with a history.
func ReusedRoots(v *fsm.View, backend mbox.Server, since uint64) (names []mbox.Name) {
	v.LatestEvents(func(e fsm.Event) bool {
		if e.Index <= since || e.Kind != fsm.EventReserved && !MovesRoot(e) || fsm.MoveRoot(e.Name) != e.Name || v.InDeletedTree(e.Name) {
			return e.Index > since
		}
		reused := e.Old != ""
		v.History(e.Name, func(oldest fsm.Event) bool {
			reused = reused || oldest.Index < e.Index
			return false
		})
		if now, _ := v.Get(e.Name); reused && now.Location.Server() == backend {
			names = append(names, e.Name)
		}
		return true
	})
	return names
}

// hasNoNamesakes reports whether the replica is known to have no other mailbox than the backend under any of the names.
func (w *watcher) hasNoNamesakes(ctx context.Context, names []mbox.Name) bool {
	c := newComparer(w)
	defer c.close()
	atBackend, err := c.positions(ctx, w.backend, names)
	if err != nil {
		return false
	}
	atReplica, err := c.positions(ctx, w.replica, names)
	for name, copied := range atReplica {
		if copied.identity != atBackend[name].identity {
			return false
		}
	}
	return err == nil
}

// MovesRoot reports whether an event gives an inbox or a shared mailbox another server.
func MovesRoot(e fsm.Event) bool {
	return (e.Kind == fsm.EventMoved || e.Kind == fsm.EventTakeover || e.Kind == fsm.EventForced) && fsm.MoveRoot(e.Name) == e.Name
}
