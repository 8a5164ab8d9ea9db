package mailrestore

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"murder/cluster/admin"
	"murder/cluster/admin/names"
	"murder/cluster/pairs/replication"
	"murder/cluster/peer/identity"
	"murder/cluster/peer/outcome"
	"murder/fsm"
	"murder/internal/cyrussync"
	"murder/internal/mailrepo"
	"murder/internal/mbox"
)

const (
	maxListed = 200 // in each list of a Report
	maxTasks  = 16  // on a node, which limits their memory
)

// task is one order on the backup node.
type task struct {
	*Service
	order
	stop func()
	ns   mbox.Namespace
	repo *mailrepo.Repository
	// newest has the entries of the latest run, by ID and by name.
	newest   map[string]mailrepo.Entry
	named    map[mbox.Name]mailrepo.Entry
	savedMap func() (*fsm.Machine, error) // of that run

	floor  cyrussync.Floor
	stored uint32 // the floor that this task has stored, under floorMu

	mu      sync.Mutex
	report  Report
	done    Progress
	servers map[mbox.Server]bool // that have the restored mail
}

func (s *Service) serve(ctx context.Context, _ identity.Member, o order) (Report, error) {
	if !o.Lost { // those are parts of another task
		defer s.running.Add(-1)
		if s.running.Add(1) > maxTasks {
			return Report{}, outcome.Refuse("%s is already working on %d restores: try again later", s.host.ID, maxTasks)
		}
	}
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	t := &task{Service: s, order: o, stop: stop, ns: s.admin.Namespace(), servers: map[mbox.Server]bool{}}
	s.tasks.Store(o.ID, t)
	defer s.tasks.Delete(o.ID)
	defer s.cfg.Backups.Reading()()

	began, run := time.Now(), t.restoreName
	if o.Backend != "" {
		run = t.restoreBackend
	}
	if err := t.open(ctx); errors.Is(err, mailrepo.ErrNoRun) && !o.Apply { // another node may have a backup
		return Report{}, nil
	} else if err != nil {
		return Report{}, err
	}
	err := run(ctx)
	if !o.Apply || len(t.servers) == 0 {
		return t.report, err
	}

	if !o.Lost { // the restore of the backend waits once for all
		err = cmp.Or(err, t.replicate(ctx, time.Minute+2*time.Since(began)))
	}
	if err != nil {
		return Report{}, outcome.Refuse("the restore stopped after %s: %v. Repeat it to continue; nothing is restored twice",
			admin.Count(t.done.Messages, "message"), err)
	}
	if t.done.Messages == 0 { // bytes count when they are uploaded, also for an account that then fails
		t.done.Bytes = 0
	}
	t.report.Progress, t.report.Applied = t.done, true
	return t.report, nil
}

func (t *task) open(ctx context.Context) (err error) {
	t.report = Report{Node: t.host.ID, Folders: []RestoredFolder{}}
	if _, err := t.admin.Latest(ctx); err != nil {
		return err
	}
	if t.repo, err = t.cfg.Backups.Repository(ctx); err != nil {
		return err
	}
	run, err := ReadableRun(ctx, t.repo, time.Time{}, t.note)
	if err != nil {
		return err
	}

	t.newest, t.named = map[string]mailrepo.Entry{}, map[mbox.Name]mailrepo.Entry{}
	for _, e := range run.Accounts {
		if e.Index != "" {
			t.newest[e.ID], t.named[e.Name] = e, e
		}
	}
	t.savedMap = sync.OnceValues(func() (*fsm.Machine, error) {
		file, err := t.repo.OpenMap(ctx, run.Time)
		if err != nil {
			return nil, err
		}
		defer file.Close()
		return fsm.ReadSnapshot(file)
	})

	floor, err := t.repo.UIDFloor(ctx)
	t.floor.Stored = max(floor, t.host.State().UIDFloor())
	if errors.Is(err, mailrepo.ErrCorrupt) {
		t.note("WARNING: if an earlier cluster has restored this mail too, UIDs may repeat: %v", err)
		return nil
	}
	return err
}

// ReadableRun returns the last run up to a time, or the newest for zero. It skips corrupt ones, and calls warn for each.
func ReadableRun(ctx context.Context, repo *mailrepo.Repository, at time.Time, warn func(string, ...any)) (*mailrepo.Run, error) {
	find := repo.RunAt
	if at.IsZero() {
		find, at = repo.Latest, time.Now()
	}
	run, err := find(ctx, at)
	if !errors.Is(err, mailrepo.ErrCorrupt) {
		return run, err
	}

	times, failed := repo.Runs(ctx)
	until, _ := mailrepo.SplitRuns(times, at)
	if len(until) < 2 {
		return nil, cmp.Or(failed, err)
	}
	warn("WARNING: a run is skipped: %v", err)
	return ReadableRun(ctx, repo, until[len(until)-2], warn)
}

// confirm fingerprints the plan, and reports whether to apply it. The parts must stay the same for a repetition.
func (t *task) confirm(parts ...string) (apply bool, _ error) {
	t.report.Fingerprint = fmt.Sprintf("%.16x", sha256.Sum256(fmt.Appendf(nil, "%q", parts)))
	switch {
	case !t.Apply:
		return false, nil
	case t.Fingerprint != t.report.Fingerprint:
		return false, outcome.Refuse("the backup or the account has changed since the plan was made: review the new plan")
	case t.report.Obstacle != "":
		return false, outcome.Refuse("%s", t.report.Obstacle)
	}
	return true, nil
}

// storeFloor must precede the first use of raised UIDs. The repository has a copy for the next cluster, if this one is lost.
func (t *task) storeFloor(ctx context.Context) error {
	t.floorMu.Lock()
	defer t.floorMu.Unlock()
	next := t.floor.Next()
	if next <= t.stored {
		return nil
	}

	if err := t.host.Propose(ctx, t.host.State().RaiseUIDFloor(next)); err != nil {
		return err
	}
	if err := t.repo.SetUIDFloor(ctx, t.host.State().UIDFloor()); err != nil {
		return err
	}
	t.stored = next
	return nil
}

// replicate returns when the restored mail is on the disks of its backends and their replicas.
func (t *task) replicate(ctx context.Context, limit time.Duration) error {
	for server := range t.servers {
		replica := t.host.State().Pair(server).Replica()
		if err := t.admin.Replicate(ctx, server); err != nil {
			return err
		}
		if replica != "" {
			if _, err := replication.Sync(ctx, t.host, &t.admin, server, replica, limit); err != nil {
				return fmt.Errorf("the mail is on %s, but not on its replica: %w", server, err)
			}
		}
		if err := t.cfg.Backends.Disks.Flush(ctx, server, replica); err != nil {
			return err
		}
	}
	return nil
}

// backend returns the backend that a typed name means.
func (t *task) backend(v *fsm.View, typed string) (mbox.Server, error) {
	server, known := names.Backend(v, t.admin.Named(), typed)
	if !known {
		return "", outcome.Refuse("there is no backend %.200q: see murderctl backend list", typed)
	}
	return server, nil
}

func checkInService(v *fsm.View, server mbox.Server) error {
	_, switching := v.SwitchoverOf(server)
	switch primary := v.Pair(server).Primary(); {
	case switching:
		return outcome.Refuse("%s is in a switchover: wait until that has ended; see murderctl status", server)
	case primary != "":
		return outcome.Refuse("%s is a replica: name its backend, %s", server, primary)
	case v.Standby(server):
		return outcome.Refuse("%s is fenced: name a backend in service; see murderctl backend replica list", server)
	}
	return nil
}

func (p *Progress) add(more Progress) {
	p.Accounts, p.Messages, p.Bytes = p.Accounts+more.Accounts, p.Messages+more.Messages, p.Bytes+more.Bytes
}

// count adds to what has been written, and returns the sum.
func (t *task) count(more Progress) Progress {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.done.add(more)
	return t.done
}

func (t *task) note(format string, args ...any) {
	t.list(&t.report.Notes, fmt.Sprintf(format, args...))
}

func (t *task) fail(name mbox.Name, err error) {
	t.list(&t.report.Failures, fmt.Sprintf("%s: %v", name, err))
}

func (t *task) list(lines *[]string, more ...string) {
	t.mu.Lock()
	defer t.mu.Unlock()

	for _, line := range more {
		if n := len(*lines); n == maxListed {
			*lines = append(*lines, "More are not listed.")
		} else if n < maxListed && !slices.Contains(*lines, line) {
			*lines = append(*lines, fmt.Sprintf("%.2000s", line))
		}
	}
}
