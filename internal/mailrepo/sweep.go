package mailrepo

import (
	"cmp"
	"context"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"murder/internal/spool"
)

// sweepWorkers hide the latency of S3.
const sweepWorkers = 8

// The states of an object during a sweep.
const (
	absent = iota
	unused
	needed
)

type sweep struct {
	r       *Repository
	objects spool.Table

	mu     sync.Mutex
	faults []Fault
	// doubtful are the directories of the accounts with an unreadable index, and doubt is the first such error.
	doubtful map[string]bool
	doubt    *StoreError
}

// Sweep deletes the expired runs, and the objects that no other run needs. It reports absent objects of the latest run as faults.
// Neither a run nor an Erase may be in progress.
//
// If a run is unreadable, it deletes nothing. If an index is, it keeps all that this could name: the objects of its account, and
// all large messages.
func (r *Repository) Sweep(ctx context.Context, p Policy, now time.Time) error {
	times, err := r.Runs(ctx)
	if err != nil || len(times) == 0 {
		return err
	}
	kept := p.kept(times, now)

	s := &sweep{r: r, objects: spool.Table{Dir: r.TempDir}, doubtful: map[string]bool{}}
	defer s.objects.Close()
	if err := s.markAll(ctx, kept, now); err != nil {
		return fmt.Errorf("no expired backup was deleted: %w", err)
	}
	if err := r.checkWriter(ctx); err != nil {
		return err
	}

	// The runs go first, so that none names a deleted object.
	err = s.delete(ctx, runsDir, func(name string) bool {
		t := timeOf(name)
		return !t.IsZero() && !slices.ContainsFunc(kept, t.Equal)
	})
	if err == nil {
		err = s.delete(ctx, accountsDir, func(name string) bool { return s.isUnused(name) && !s.doubtful[path.Dir(name)] })
	}
	if err == nil && s.doubt == nil {
		err = s.delete(ctx, largeDir, s.isUnused)
	}
	if err != nil {
		return fmt.Errorf("deleting expired backups: %w", err)
	}

	err = r.changeHealth(ctx, func(h *Health) {
		h.add(s.faults)
		h.Swept = now
	})
	if s.doubt != nil {
		return fmt.Errorf("expired large messages are kept until this index is restored or expires: %w", s.doubt)
	}
	return err
}

// isUnused is false after an error of the table, and for an object that is newer than the first listing.
func (s *sweep) isUnused(name string) bool { return s.objects.Get(name) == unused }

func (s *sweep) markAll(ctx context.Context, kept []time.Time, now time.Time) error {
	for _, dir := range []string{accountsDir, largeDir} {
		err := s.r.store.List(ctx, dir, func(name string) error {
			s.objects.Set(name, unused)
			return nil
		})
		if err != nil {
			return err
		}
	}

	past, future := SplitRuns(kept, now)
	slices.Reverse(past)
	for i, t := range slices.Concat(past, future) {
		run, err := s.r.ReadRun(ctx, t)
		if err != nil {
			return err
		}

		workers, ctx := errgroup.WithContext(ctx)
		workers.SetLimit(sweepWorkers)
		for _, e := range run.Accounts {
			workers.Go(func() error { return s.mark(ctx, e, i == 0) })
		}
		if err := workers.Wait(); err != nil {
			return err
		}
	}
	return s.objects.Err()
}

// mark marks all that an entry needs. Only the latest entries get faults, because a run can repair no others.
func (s *sweep) mark(ctx context.Context, e Entry, latest bool) error {
	if e.Index == "" || s.objects.Get(e.Index) == needed {
		return nil
	}
	account, err := s.r.readAccount(ctx, e.Index)
	fault, err := splitFault(err)
	if err != nil {
		return err
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	var faults []Fault
	if fault != nil {
		s.doubtful[path.Dir(e.Index)], s.doubt = true, cmp.Or(s.doubt, fault)
		faults = append(faults, faultOf(e, fault))
	}

	s.objects.Set(e.Index, needed)
	for _, o := range account.Objects {
		if s.objects.Get(o.Name) == absent {
			faults = append(faults, Fault{o.Name, fs.ErrNotExist.Error(), e.ID, e.Name})
		} else {
			s.objects.Set(o.Name, needed)
		}
	}
	if latest {
		s.faults = append(s.faults, faults...)
	}
	return nil
}

func (s *sweep) delete(ctx context.Context, dir string, expired func(name string) bool) error {
	workers, ctx := errgroup.WithContext(ctx)
	workers.SetLimit(sweepWorkers)
	err := s.r.store.List(ctx, dir, func(name string) error {
		if expired(name) {
			workers.Go(func() error { return s.r.store.Delete(ctx, name) })
		}
		return nil
	})
	return cmp.Or(workers.Wait(), err)
}
