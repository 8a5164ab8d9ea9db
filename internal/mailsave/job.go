// Package mailsave copies accounts from Cyrus backends into a repository, with the replication commands of their IMAP ports.
// It changes nothing on a backend.
//
// An account is a user with all folders, or one shared mailbox. What cannot be read keeps its earlier backup: only the map says
// that something has been deleted.
package mailsave

import (
	"cmp"
	"context"
	"errors"
	"io"
	"maps"
	"slices"
	"sync"
	"time"

	"murder/internal/cyrussync"
	"murder/internal/mailrepo"
	"murder/internal/mbox"
	"murder/internal/sleep"
)

const (
	// A later pass takes the accounts that have failed, or were created, renamed or moved during the one before.
	passes = 3
	// movePause is the time that a switch between backends gets before the last pass.
	movePause = 2 * time.Second
	// backendsAtOnce bounds the memory and the open files of a run.
	backendsAtOnce = 8
	// checkpointEvery is how often a long run makes its results available for restores.
	checkpointEvery = time.Hour
)

// Map is what a run needs of the mailbox map.
type Map interface {
	// Accounts yields every inbox and shared mailbox, also missing ones, but no deleted or temporary ones.
	Accounts(yield func(root mbox.Name, at mbox.Server) bool)
	// Names returns an account's names, also those of its deleted folders.
	Names(root mbox.Name) []mbox.Name
	// Place returns the root of a name, and the backend that has the name, if any.
	Place(mbox.Name) (root mbox.Name, at mbox.Server)
	// Barrier waits until the other methods show all that has been committed.
	Barrier(context.Context) error
	// Backup writes a backup of the map.
	Backup(context.Context, io.Writer) error
}

// Job describes a run.
type Job struct {
	Repository *mailrepo.Repository
	Map        Map
	Dialer     cyrussync.Dialer
	// Covers selects the backends of this repository.
	Covers func(mbox.Server) bool
	// Backend or Name, if set, limit the run to one backend or account.
	Backend mbox.Server
	Name    mbox.Name
	// Rate limits the bytes a second from each backend, unless it is 0.
	Rate int64
	Now  func() time.Time
	// Progress may be nil. It must return quickly.
	Progress func(Progress)
}

// Progress counts what a run has done.
type Progress struct {
	Accounts, Done int
	// Listed counts folders, and Fetched and Bytes count messages.
	Listed, Fetched int
	Bytes           int64
}

type run struct {
	Job
	abort    context.CancelCauseFunc
	began    time.Time
	previous ledger
	erased   map[string]bool
	// corrupt are the objects with a fault, and faulty the IDs of their accounts.
	corrupt, faulty map[string]bool
	faults          map[mailrepo.Fault]bool

	mu       sync.Mutex
	saved    ledger
	failures map[mbox.Name]string
	claimed  map[string]mbox.Name // by ID
	progress Progress
	recorded time.Time
}

// Run backs up the accounts. It fails only if the repository does, or if ctx ends: an unreadable account has that in its entry.
func (j Job) Run(ctx context.Context) (*mailrepo.Run, Progress, error) {
	ctx, abort := context.WithCancelCause(ctx)
	defer abort(nil)
	r := &run{Job: j, abort: abort, corrupt: map[string]bool{}, faulty: map[string]bool{}, faults: map[mailrepo.Fault]bool{}, saved: newLedger(nil),
		failures: map[mbox.Name]string{}, claimed: map[string]mbox.Name{}, recorded: j.Now()}
	if err := r.prepare(ctx); err != nil {
		return nil, r.progress, err
	}

	for pass := 1; pass <= passes; pass++ {
		if pass == passes && len(r.failures) > 0 {
			sleep.For(ctx, movePause)
		}
		r.pass(ctx)
		if ctx.Err() != nil {
			return nil, r.progress, context.Cause(ctx)
		}
	}

	result, err := r.record(ctx, j.Now())
	if err != nil || len(r.faults) == 0 {
		return result, r.progress, err
	}

	// A fault ends when its account has a new backup, or has left the repository's runs.
	listed := newLedger(result.Accounts)
	return result, r.progress, j.Repository.Resolve(ctx, func(f mailrepo.Fault) bool {
		_, saved := r.saved.byID(f.ID)
		_, remains := listed.byID(f.ID)
		return r.faults[f] && (saved || !remains)
	})
}

func (r *run) prepare(ctx context.Context) error {
	times, err := r.Repository.Runs(ctx)
	if err != nil {
		return err
	}
	r.began = r.Now().UTC().Truncate(time.Millisecond)
	for slices.ContainsFunc(times, r.began.Equal) {
		r.began = r.began.Add(time.Millisecond)
	}

	// Any readable run will do, even one from a clock that was ahead.
	past, future := mailrepo.SplitRuns(times, r.began)
	for _, t := range slices.Backward(slices.Concat(future, past)) {
		previous, err := r.Repository.ReadRun(ctx, t)
		if err == nil {
			r.previous = newLedger(previous.Accounts)
			break
		} else if !errors.Is(err, mailrepo.ErrCorrupt) {
			return err
		}
	}

	health, err := r.Repository.Health(ctx)
	if err != nil {
		return err
	}
	for _, f := range health.Faults {
		r.faults[f], r.corrupt[f.Object], r.faulty[f.ID] = true, true, true
	}
	r.erased, err = r.Repository.Erased(ctx)
	return err
}

// Selects reports whether an account is within the limits of Backend and Name.
func (j Job) Selects(root mbox.Name, at mbox.Server) bool {
	return cmp.Or(j.Name, root) == root && cmp.Or(j.Backend, at) == at
}

func (r *run) pass(ctx context.Context) {
	_ = r.Map.Barrier(ctx) // without a quorum, the local map is the best that there is
	due := map[mbox.Server][]mbox.Name{}
	r.progress.Done = len(r.saved.entries)
	r.progress.Accounts = r.progress.Done
	for root, at := range r.Map.Accounts {
		if _, done := r.saved.entries[root]; !done && r.Covers(at) && r.Selects(root, at) {
			due[at] = append(due[at], root)
			r.progress.Accounts++
		}
	}

	var backends sync.WaitGroup
	slots := make(chan struct{}, backendsAtOnce)
	for _, server := range slices.Sorted(maps.Keys(due)) {
		slots <- struct{}{}
		backends.Go(func() {
			(&source{run: r, server: server}).saveAll(ctx, due[server])
			<-slots
		})
	}
	backends.Wait()
}

func (r *run) count(change func(*Progress)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	change(&r.progress)
	if r.Progress != nil {
		r.Progress(r.progress)
	}
}

// finish takes the result for one account. A failure of the repository aborts the run.
func (r *run) finish(ctx context.Context, root mbox.Name, e mailrepo.Entry, err error) {
	if _, fatal := errors.AsType[*mailrepo.StoreError](err); fatal || ctx.Err() != nil {
		r.abort(err)
		return
	}
	r.count(func(p *Progress) { p.Done++ })

	r.mu.Lock()
	defer r.mu.Unlock()
	if err != nil {
		r.failures[root] = err.Error()
		return
	}
	delete(r.failures, root)
	r.saved.add(e)

	if r.Now().Sub(r.recorded) >= checkpointEvery {
		r.recorded = r.Now()
		if _, err := r.record(ctx, time.Time{}); err != nil {
			r.abort(err)
		}
	}
}

// record stores the run as far as it has come.
func (r *run) record(ctx context.Context, finished time.Time) (*mailrepo.Run, error) {
	covered := func(yield func(mbox.Name, mbox.Server) bool) {
		r.Map.Accounts(func(root mbox.Name, at mbox.Server) bool { return !r.Covers(at) || yield(root, at) })
	}
	result := &mailrepo.Run{Time: r.began, Finished: finished.UTC(), Accounts: merge(covered, r.previous, r.saved, r.failures)}
	for i := range result.Accounts {
		result.Accounts[i].Run = r.began
	}
	return result, r.Repository.WriteRun(ctx, result, func(w io.Writer) error { return r.Map.Backup(ctx, w) })
}
