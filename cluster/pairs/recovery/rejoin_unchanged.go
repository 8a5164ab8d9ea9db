package recovery

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"golang.org/x/sync/errgroup"

	"murder/cluster/pairs/pairjob"
	"murder/fsm"
	"murder/internal/cyrussync"
	"murder/internal/mbox"
)

// After a short outage most users have not changed. A rejoin leaves their entries in the journal, and removes those at its end,
// because the transfer of an entry takes longer than all its other work for such a user.

// batchRoots is how many users share their round trips.
const batchRoots = 250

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
		if len(entries) == 0 {
			break
		}
		ids, err := t.listIDs(ctx, server)
		if err != nil && !isRefusal(err) {
			return nil, err
		}
		maps.DeleteFunc(entries, func(root mbox.Name, e cyrussync.JournalEntry) bool { return ids[root] != e.UniqueID })
	}
	return entries, nil
}

// listIDs returns the unique IDs of a server's roots. Opening them would take Cyrus several times as long.
func (t *transfer) listIDs(ctx context.Context, server mbox.Server) (map[mbox.Name]string, error) {
	c, err := t.client(ctx, server)
	if err != nil || !c.HasIDs() {
		return nil, err
	}
	naming, err := c.Naming(ctx)
	if err != nil {
		return nil, err
	}

	ids := map[mbox.Name]string{}
	err = c.IDs(ctx, func(listed mbox.Extern, id string) {
		for _, name := range naming.Internal(listed) {
			if name == fsm.MoveRoot(name) {
				ids[name] = id
			}
		}
	})
	return ids, err
}

// rejoinInBatches finishes the unchanged roots, and returns them. It leaves those that repairFiles must read first.
func (r *recovery) rejoinInBatches(ctx context.Context, roots []mbox.Name) (map[mbox.Name]bool, error) {
	var found [workers][]mbox.Name
	group, ctx := errgroup.WithContext(ctx)
	for i := range workers {
		group.Go(func() error {
			w := r.newWorker()
			defer w.disconnect()
			for batch := range slices.Chunk(roots[i*len(roots)/workers:(i+1)*len(roots)/workers], batchRoots) {
				done, err := w.mirrorUnchanged(ctx, batch, r.unsettled)
				if isRefusal(err) { // each user's own turn reports it
					w.disconnect()
				} else if err = cmp.Or(err, r.task.Continue()); err != nil {
					return err
				} else {
					found[i] = append(found[i], done...)
				}
			}
			return nil
		})
	}
	err := group.Wait()
	done, _ := nameSets(slices.Concat(found[:]...))
	return done, err
}

// rejoinUnchanged reports whether it has finished a user. If not, it transfers the user's postponed entry, which a recovery needs.
func (w *worker) rejoinUnchanged(ctx context.Context, root mbox.Name) (bool, error) {
	switch done, err := w.mirrorUnchanged(ctx, []mbox.Name{root}, neverUnsettled); {
	case err == nil && len(done) > 0:
		return true, nil
	case err != nil && !isRefusal(err):
		return false, err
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

func (w *worker) mirrorUnchanged(ctx context.Context, roots []mbox.Name, unsettled int64) ([]mbox.Name, error) {
	var candidates []cyrussync.Candidate
	for _, root := range roots {
		home, _ := w.home(root) // the recovery reports why there is none
		intact := w.lost[root] == nil && w.unnoted[root] == nil && len(w.missing[root]) == 0 && len(w.listed[root]) > 0
		if w.Rejoin && intact && home != "" && home == w.replacement() {
			names := slices.Compact(slices.Sorted(slices.Values(slices.Concat(w.listed[root], w.served[root]))))
			names = slices.DeleteFunc(names, func(name mbox.Name) bool { return name == root })
			candidates = append(candidates, cyrussync.Candidate{Names: slices.Insert(names, 0, root), Entry: w.postponed[root]})
		}
	}
	if len(candidates) == 0 {
		return nil, nil
	}
	p, err := w.pair(ctx, w.replacement())
	if err != nil {
		return nil, err
	}

	w.mirroring.RLock()
	defer w.mirroring.RUnlock()
	return p.MirrorUnchanged(ctx, w.failover, candidates, unsettled)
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
