package switchover

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"

	"murder/cluster/admin"
	"murder/cluster/pairs/diff"
	"murder/fsm"
	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
)

const (
	// batch is how many mailboxes are read from both servers at a time.
	batch = 500
	// mergeBatch is how many are merged at a time. Deliveries wait for that.
	mergeBatch = 25
	// maxSuspects bounds the differences that remain after a merge. A replica with more is not nearly current.
	maxSuspects = 20_000
	maxNamed    = 3
)

// pair has an administrator's connection to a backend and one to its replica.
type pair struct {
	backend, replica *cyrusadmin.Client
	quotaRoots       map[mbox.Name]bool // of the backend's mailboxes that differing has read
}

func (s *Service) dial(ctx context.Context, backend, replica mbox.Server) (p pair, err error) {
	if p.backend, err = s.admin.Dial(ctx, backend); err != nil {
		return p, fmt.Errorf("%s: %w", backend, err)
	}
	if p.replica, err = s.admin.Dial(ctx, replica); err != nil {
		p.backend.Close()
		return p, fmt.Errorf("%s: %w", replica, err)
	}
	p.quotaRoots = map[mbox.Name]bool{}
	return p, nil
}

func (p pair) close() {
	p.backend.Close()
	p.replica.Close()
}

func read(ctx context.Context, c *cyrusadmin.Client, names []mbox.Name) (diff.Positions, error) {
	positions, err := diff.Read(ctx, c, names)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", c.Conn().Server, err)
	}
	return positions, nil
}

// differing returns the mailboxes that are not equal. It reads both servers at once.
func (p pair) differing(ctx context.Context, names []mbox.Name) ([]mbox.Name, error) {
	var copies diff.Positions
	var replicaErr error
	var wg sync.WaitGroup
	wg.Go(func() { copies, replicaErr = read(ctx, p.replica, names) })
	originals, err := read(ctx, p.backend, names)
	wg.Wait()
	for _, s := range originals {
		if s.QuotaRoot != "" {
			p.quotaRoots[s.QuotaRoot] = true
		}
	}
	return slices.DeleteFunc(slices.Clone(names), func(n mbox.Name) bool { return diff.Equal(originals[n], copies[n]) }), cmp.Or(err, replicaErr)
}

// aheadOnReplica returns the mailboxes with changes that only the replica has. The backend is read later, so what it has
// replicated does not count.
func (p pair) aheadOnReplica(ctx context.Context, names []mbox.Name) ([]mbox.Name, error) {
	copies, err := read(ctx, p.replica, names)
	if err != nil {
		return nil, err
	}
	originals, err := read(ctx, p.backend, names)
	return slices.DeleteFunc(slices.Clone(names), func(n mbox.Name) bool { return !copies[n].HasChangesBeyond(originals[n]) }), err
}

// onlyOnReplica returns the mailboxes that the replica lists and the map does not have. It would bring them back.
func (p pair) onlyOnReplica(ctx context.Context, v *fsm.View) ([]mbox.Name, error) {
	return diff.Unexpected(ctx, p.replica, func(name mbox.Name) bool {
		_, mapped := v.Get(name)
		return mapped || v.InDeletedTree(name)
	})
}

func mailboxesAt(v *fsm.View, server mbox.Server) (names []mbox.Name) {
	v.AscendAt(string(server), func(e mbox.Entry) bool {
		if diff.Covers(v, server, e) {
			names = append(names, e.Name)
		}
		return true
	})
	return names
}

// scan applies find to all mailboxes of a server, with progress.
func (w *worker) scan(ctx context.Context, server mbox.Server, find func(context.Context, []mbox.Name) ([]mbox.Name, error)) (found []mbox.Name, err error) {
	done := 0
	for names := range slices.Chunk(mailboxesAt(w.host.State(), server), batch) {
		w.task.SetProgress(uint64(done))
		more, err := find(ctx, names)
		if err = cmp.Or(err, w.task.Continue()); err != nil {
			return nil, err
		}
		found, done = append(found, more...), done+len(names)
	}
	return found, nil
}

func examples(names []mbox.Name) string {
	var list []string
	for _, name := range names[:min(len(names), maxNamed)] {
		list = append(list, fmt.Sprintf("%.80s", name))
	}
	return admin.Examples(list, len(names))
}

// compareAll checks, while users work, that replication has left nothing out. It returns the mailboxes that change too often
// to tell.
func (w *worker) compareAll(ctx context.Context, p pair) (busy []mbox.Name, err error) {
	suspects, err := w.scan(ctx, w.From, p.differing)
	if err != nil {
		return nil, err
	}
	extra, err := p.onlyOnReplica(ctx, w.host.State())
	if err != nil {
		return nil, fmt.Errorf("%s: %w", w.To, err)
	}

	var different []mbox.Name
	for names := range slices.Chunk(append(suspects, extra...), batch) {
		changing, left, err := w.settle(ctx, p, names)
		if err = cmp.Or(err, w.task.Continue()); err != nil {
			return nil, err
		}
		busy, different = append(busy, changing...), append(different, left...)
		if len(busy)+len(different) > maxSuspects {
			return nil, w.explainDifferences(ctx, p, append(different, busy...), extra)
		}
	}
	if len(different) > 0 {
		return nil, w.explainDifferences(ctx, p, different, extra)
	}
	return busy, nil
}

// settle is recheck, but first has Cyrus merge the mailboxes that differ, as it would at their next change. A job such as
// cyr_expire or ipurge changes the replica without an entry in the backend's sync log.
func (w *worker) settle(ctx context.Context, p pair, suspects []mbox.Name) (busy, different []mbox.Name, err error) {
	busy, different, err = w.recheck(ctx, p, suspects)
	if err != nil {
		return nil, nil, err
	}
	diverged, err := p.mergeable(ctx, different)
	if err != nil || len(diverged) == 0 {
		return busy, different, err
	}

	w.host.Log.Info("merging mailboxes that differ on the replica", "backend", w.From, "count", len(diverged), "examples", examples(diverged))
	for names := range slices.Chunk(diverged, mergeBatch) {
		if err := p.backend.Touch(ctx, names); err != nil {
			return nil, nil, fmt.Errorf("%s: %w", w.From, err)
		}
		if err := w.sync(ctx, syncLimit); err != nil {
			return nil, nil, err
		}
	}
	changing, different, err := w.recheck(ctx, p, different)
	return append(busy, changing...), different, err
}

// mergeable returns the names whose copies differ only in their messages.
func (p pair) mergeable(ctx context.Context, names []mbox.Name) (found []mbox.Name, err error) {
	copies, err := p.replica.States(ctx, names)
	if err != nil {
		return nil, err
	}
	originals, err := p.backend.States(ctx, names)
	for _, f := range originals {
		if slices.ContainsFunc(copies, f.CanMerge) {
			found = append(found, f.Name)
		}
	}
	return found, err
}

// recheck compares mailboxes again. One that stays the same while a marker passes must be equal on the replica.
func (w *worker) recheck(ctx context.Context, p pair, suspects []mbox.Name) (busy, different []mbox.Name, err error) {
	before, err := read(ctx, p.backend, suspects)
	if err == nil {
		err = w.sync(ctx, syncLimit)
	}
	if err == nil {
		suspects, err = p.differing(ctx, suspects)
	}
	if err != nil {
		return nil, nil, err
	}
	after, err := read(ctx, p.backend, suspects)
	if err != nil {
		return nil, nil, err
	}

	for _, name := range suspects {
		if before[name] == after[name] {
			different = append(different, name)
		} else {
			busy = append(busy, name)
		}
	}
	return busy, different, nil
}
