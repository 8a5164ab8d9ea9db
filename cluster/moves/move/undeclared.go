package move

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"murder/cluster/backends"
	"murder/cluster/consensus/lineage"
	"murder/cluster/service/jobs"
	"murder/fsm"
	"murder/internal/cyrusadmin"
	"murder/internal/cyrussync"
	"murder/internal/mbox"
)

// A target may be a direct replica that was never declared. While its sync_client is stopped, the only sign of that is a copy
// of any of the source's mailboxes. See checkPair for the harm.

// checkUndeclared refuses a route with that sign. It records the pair, so that the refusal outlasts the copy.
func (w *worker) checkUndeclared(ctx context.Context) error {
	if knownPair(w.host.State(), w.From, w.To) {
		return w.checkPair() // a parallel move may just have recorded it
	}
	names, err := w.unexplainedCopies(ctx)
	if err != nil {
		return fmt.Errorf("%s: %w", w.To, err)
	}
	for chunk := range slices.Chunk(names, 100) {
		originals, err := w.pair.Source.States(ctx, chunk)
		if err != nil {
			return fmt.Errorf("%s: %w", w.From, err)
		}
		copies, err := w.pair.Target.States(ctx, chunk)
		if err != nil {
			return fmt.Errorf("%s: %w", w.To, err)
		}
		for _, c := range copies {
			if !slices.ContainsFunc(originals, func(f cyrusadmin.Folder) bool { return f.UniqueID == c.UniqueID }) {
				continue
			}
			if w.logCleared() {
				return w.admin.ClearReplication(ctx, w.From, w.To)
			}
			if err := w.admin.RememberReplication(ctx, w.From, w.To); err != nil {
				return err
			}
			return w.mayReplicate(c.Name)
		}
	}
	return nil
}

// mayReplicate fails the move because of an unexplained copy at the target.
func (w *worker) mayReplicate(copied mbox.Name) error {
	err := fmt.Errorf("%s has a copy of %s that no move has made, so %s", w.To, copied, replicationAdvice(w.From, w.To))
	return jobs.Permanent(needsFlag{err, flagSyncLogCleared})
}

// replicatedByEarlierHolder reports whether a mailbox has left a third backend whose replica the target was. The target's copy then
// is no sign that the source replicates. checkLinks covers the third backend's sync log.
func replicatedByEarlierHolder(v *fsm.View, name mbox.Name, l link) bool {
	return slices.ContainsFunc(slices.Concat(backends.FormerPrimaries(v, l.to)), func(primary mbox.Server) bool {
		return primary != l.from && v.Leftover(name, primary)
	})
}

// unexplainedCopies returns the source's inboxes and shared mailboxes that the target lists, unless it has held them earlier, also
// as a replica, or a move has copied them.
func (w *worker) unexplainedCopies(ctx context.Context) ([]mbox.Name, error) {
	naming, err := w.pair.Target.Naming(ctx)
	if err != nil {
		return nil, err
	}
	listed, err := w.pair.Target.List(ctx, naming)
	if err != nil {
		return nil, err
	}
	if _, err := w.host.Barrier(ctx); err != nil { // so that every move whose copy is listed is known
		return nil, err
	}
	v, found := w.host.State(), map[mbox.Name]bool{}
	for external := range listed {
		for _, name := range naming.Internal(external) {
			e, _ := v.Get(name)
			isSourceRoot := activeAt(e, w.From) && fsm.MoveRoot(name) == name && !cyrussync.IsProbe(name)
			if isSourceRoot && lineage.NeverHeld(v, name, w.To).Possibly() {
				found[name] = true
			}
		}
	}
	eachMove(v, func(it fsm.JobItem) {
		if m, _ := it.Move(); found[m.Name] && v.MoveEnd(m.To) == w.To {
			if p := decode[progress](it.Data); p.OurCopy || p.Written || it.State == fsm.ItemRunning && it.ID != w.ID {
				delete(found, m.Name)
			}
		}
	})
	maps.DeleteFunc(found, func(name mbox.Name, _ bool) bool { return replicatedByEarlierHolder(v, name, link{w.From, w.To}) })
	return slices.Sorted(maps.Keys(found)), nil
}

func knownPair(v *fsm.View, a, b mbox.Server) bool {
	return slices.Contains(slices.Concat(backends.FormerPrimaries(v, a)), b) || slices.Contains(slices.Concat(backends.FormerPrimaries(v, b)), a)
}

// newRouteNotes tells a plan's reader about the case that leaves no sign: a replica that was erased, or never filled.
func newRouteNotes(v *fsm.View, moves []Request) []string {
	seen := map[link]bool{}
	eachMove(v, func(it fsm.JobItem) {
		if m, _ := it.Move(); succeeded(it) {
			seen[link{v.CurrentName(m.From), v.CurrentName(m.To)}] = true
		}
	})
	for _, r := range moves {
		if l := (link{r.From, r.To}); r.Name.IsInbox() && !seen[l] {
			if seen[l] = true; !knownPair(v, l.from, l.to) {
				return []string{"check that no sync_host in a source's imapd.conf names its target: a sync_client would delete the moved users there. " +
					"Run grep sync_host /etc/imapd.conf on each source (docs/guides/moving.md#if-the-plan-has-a-note)"}
			}
		}
	}
	return nil
}
