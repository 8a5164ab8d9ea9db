package recovery

import (
	"context"
	"maps"
	"slices"

	"murder/cluster/pairs/pairjob"
	"murder/internal/cyrussync"
	"murder/internal/mbox"
)

// After a short outage most users have not changed. A rejoin leaves their entries in the journal, and removes those at its end,
// because the transfer of an entry takes longer than all its other work for such a user.

// loadJournal transfers the entries that the return is sure to need.
func (r *recovery) loadJournal(ctx context.Context) (err error) {
	if err := r.save(pairjob.StepRecovering); err != nil { // this stops the leader's transfer
		return err
	}

	t := r.newTransfer(r.Backend)
	t.postpone = r.Rejoin && !r.Restore && t.keeper == r.replacement()
	r.unnoted, err = t.run(ctx)
	r.postponed = t.postponed
	return err
}

// findInPlace returns the entries of the roots that both servers have under their names of the failover. A backend that was
// restored from a backup can have an earlier name, and only the note shows that this is the same user.
func (t *transfer) findInPlace(ctx context.Context, journal cyrussync.Journal) (map[mbox.Name]cyrussync.JournalEntry, error) {
	v := t.host.State()
	entries := map[mbox.Name]cyrussync.JournalEntry{}
	for _, e := range journal {
		if record, _ := v.Get(e.Root); record.Location.Server() == t.keeper {
			entries[e.Root] = e
		}
	}

	for _, server := range []mbox.Server{t.failover.Backend, t.keeper} {
		c, err := t.client(ctx, server)
		if err != nil {
			return nil, err
		}
		folders, err := c.States(ctx, slices.Sorted(maps.Keys(entries)))
		if err != nil && !isRefusal(err) {
			return nil, err
		}

		inPlace := map[mbox.Name]cyrussync.JournalEntry{}
		for _, f := range folders {
			if e := entries[f.Name]; e.UniqueID == f.UniqueID {
				inPlace[f.Name] = e
			}
		}
		entries = inPlace
	}
	return entries, nil
}

// rejoinUnchanged reports whether it has finished a user. If not, it transfers the user's postponed entry, which a recovery needs.
func (w *worker) rejoinUnchanged(ctx context.Context, root mbox.Name) (done bool, err error) {
	done, err = w.mirrorUnchanged(ctx, root)
	if done || err != nil && !isRefusal(err) {
		return done, err
	}
	entry, postponed := w.postponed[root]
	if !postponed {
		return false, nil
	}

	if w.journal == nil {
		w.journal = w.newTransfer(w.Backend)
	}
	if err := w.journal.move(ctx, entry); blocksReturn(err) {
		return false, err
	}
	return false, nil
}

func (w *worker) mirrorUnchanged(ctx context.Context, root mbox.Name) (bool, error) {
	home, err := w.home(root)
	intact := w.lost[root] == nil && w.unnoted[root] == nil && len(w.missing[root]) == 0 && len(w.listed[root]) > 0
	if err != nil || !w.Rejoin || !intact || home != w.replacement() {
		return false, err
	}
	p, err := w.pair(ctx, home)
	if err != nil {
		return false, err
	}

	w.mirroring.RLock()
	defer w.mirroring.RUnlock()
	return p.MirrorUnchanged(ctx, w.failover, w.postponed[root], root, slices.Concat(w.listed[root], w.served[root]))
}

// dropPostponed empties the journal when no user is left to recover.
func (r *recovery) dropPostponed(ctx context.Context, successor mbox.Server) error {
	c, err := r.admin.Dial(ctx, successor)
	if err != nil {
		return err
	}
	defer c.Close()

	if err := cyrussync.RemoveEntries(ctx, c, slices.Collect(maps.Values(r.postponed))...); !isRefusal(err) {
		return err
	}
	return nil
}
