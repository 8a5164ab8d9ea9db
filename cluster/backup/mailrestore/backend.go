package mailrestore

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"murder/cluster/admin"
	"murder/cluster/pairs/pairjob"
	"murder/cluster/peer/outcome"
	"murder/fsm"
	"murder/internal/mailrepo"
	"murder/internal/mbox"
)

const (
	workers = 4
	// maxFailures ends a restore in which something is wrong for all, such as a full disk. Each one keeps a setting.
	maxFailures = 50
)

// restoreBackend recreates the accounts that the map has on a lost backend.
func (t *task) restoreBackend(ctx context.Context) error {
	v, err := t.admin.Begin(ctx, recreation)
	if err != nil {
		return err
	}
	from, err := t.backend(v, t.Backend)
	if err != nil {
		return err
	}
	if t.report.Server, err = t.backend(v, t.To); err != nil {
		return err
	}
	to := t.report.Server
	if err := t.checkLost(ctx, v, from, to); err != nil {
		return err
	}

	roots, copies, err := t.lostAccounts(ctx, v, from, to)
	if err != nil {
		return err
	}
	saved, err := t.savedAccounts(ctx, v, from)
	if err != nil {
		return err
	}
	t.describeBackend(v, from, roots, saved)
	if apply, err := t.confirm(string(from), string(to)); !apply {
		return err
	}

	t.servers[to] = true
	for _, server := range toFence(v, from, to) {
		if err := pairjob.MarkLost(ctx, t.host, server, to); err != nil {
			return fmt.Errorf("fencing %s: %w", server, err)
		}
	}
	if err := t.recreateAll(ctx, roots, saved); err != nil || len(t.report.Failures) > 0 {
		return err
	}
	return pairjob.Write(ctx, t.host, mbox.Remove, copies)
}

// toFence names the replica first, because a repetition would not find it after its backend.
func toFence(v *fsm.View, from, to mbox.Server) []mbox.Server {
	switch pair := v.Pair(from); {
	case from == to || pair.Replaced():
		return nil
	case pair.Replica() != "":
		return []mbox.Server{pair.Replica(), from}
	}
	return []mbox.Server{from}
}

// checkLost refuses while a server that may have newer mail responds.
func (t *task) checkLost(ctx context.Context, v *fsm.View, from, to mbox.Server) error {
	pair := v.Pair(from)
	switch err := checkInService(v, to); {
	case err != nil || from == to:
		return err
	case pair.State == fsm.PairReplica:
		return outcome.Refuse("%s is a replica: name its backend, %s", from, pair.Partner)
	case pair.Replaced():
		return nil
	case t.cfg.Backends.Responds(ctx, from):
		return outcome.Refuse("%s responds. If its mail is lost, stop Cyrus there, or restore it in place with --to %[1]s", from)
	case pair.Replica() != "" && t.cfg.Backends.Responds(ctx, pair.Replica()):
		return outcome.Refuse("the replica %s responds, and is newer than any backup: use %s. If its mail is lost too, stop Cyrus there",
			pair.Replica(), admin.Suggest("backend fail-over", from))
	}
	return nil
}

// lostAccounts returns the accounts that are left to restore, and the records of deleted ones.
func (t *task) lostAccounts(ctx context.Context, v *fsm.View, from, to mbox.Server) (roots []mbox.Name, copies []mbox.Entry, _ error) {
	c, err := t.admin.Dial(ctx, to)
	if err != nil {
		return nil, nil, outcome.Refuse("%s cannot be used: %v. See %s", to, err, admin.Suggest("backend check", to))
	}
	defer c.Close()

	for _, e := range pairjob.RecordsAt(v, from) {
		root, _ := v.Get(fsm.MoveRoot(e.Name))
		if deleted := t.ns.IsDeleted(e.Name); deleted && (from != to || e.Missing) {
			copies = append(copies, e) // a record that is restored meanwhile has changed, and stays
		} else if !deleted && e.Name == root.Name {
			roots = append(roots, e.Name)
		}
	}
	if from != to {
		return roots, copies, nil
	}

	states, err := c.States(ctx, roots)
	served := map[mbox.Name]bool{}
	for _, f := range states {
		served[f.Name] = !v.Restoring(f.Name)
	}
	return slices.DeleteFunc(roots, func(root mbox.Name) bool { return served[root] }), copies, err
}

// savedAccounts returns the requested run's entries by their present names.
func (t *task) savedAccounts(ctx context.Context, v *fsm.View, from mbox.Server) (map[mbox.Name]mailrepo.Entry, error) {
	entries := slices.Collect(maps.Values(t.newest))
	if !t.At.IsZero() {
		run, err := t.repo.RunAt(ctx, t.At)
		if err != nil {
			return nil, err
		}
		entries = run.Accounts
	}

	saved := map[mbox.Name]mailrepo.Entry{}
	for _, e := range entries {
		root, taken := t.home(v, e)
		if e.Index == "" || taken {
			continue
		}

		saved[root] = e
		record, _ := v.Get(root)
		if (record.Location.Server() == from || v.CurrentName(e.Backend) == from) && e.Saved.After(t.report.Saved) {
			t.report.Saved = e.Saved
		}
	}
	return saved, nil
}

func (t *task) describeBackend(v *fsm.View, from mbox.Server, roots []mbox.Name, saved map[mbox.Name]mailrepo.Entry) {
	var unsaved, older []mbox.Name
	for _, root := range roots {
		e, found := saved[root]
		if t.report.add(Progress{1, e.Messages, uint64(e.Bytes)}); !found {
			unsaved = append(unsaved, root)
		} else if e.Failure != "" {
			older = append(older, root)
		}
	}

	if lost := toFence(v, from, t.report.Server); len(lost) > 0 {
		t.note("Fenced first, so that frontends and MUPDATE refuse them: %s. Make sure that they are off.", admin.Examples(lost, 0))
	}
	if len(older) > 0 {
		t.note("The last run could not read %s. They get an earlier backup.", admin.CountNames(older, "account"))
	}
	if len(unsaved) > 0 {
		t.note("This backup lacks %s. Each is created empty and without a quota, unless another backup has it.", admin.CountNames(unsaved, "account"))
	}
}

// recreateAll continues after an account that fails.
func (t *task) recreateAll(ctx context.Context, roots []mbox.Name, saved map[mbox.Name]mailrepo.Entry) error {
	var failures atomic.Int32
	group, work := errgroup.WithContext(ctx)
	group.SetLimit(workers)
	for _, root := range roots {
		if work.Err() != nil {
			break
		}
		group.Go(func() error {
			err := t.recreateOne(work, root, saved[root])
			if err == nil || work.Err() != nil {
				return work.Err()
			}

			t.host.Log.Warn("an account could not be restored", "mailbox", root, "err", err)
			if t.fail(root, err); failures.Add(1) == maxFailures {
				return fmt.Errorf("%d accounts have failed, such as %s: %w", maxFailures, root, err)
			}
			return nil
		})
	}
	if err := group.Wait(); err != nil {
		return err
	}
	return ctx.Err()
}

// recreateOne looks in all repositories for an account without an entry. An empty one would take its name.
func (t *task) recreateOne(ctx context.Context, root mbox.Name, e mailrepo.Entry) error {
	var plan Report
	var err error
	o := order{Name: string(root), To: t.To, Lost: true}
	if e.Index == "" {
		if plan, err = t.bestPlan(ctx, o); err != nil {
			return err
		}
	}
	if plan.Saved.IsZero() {
		return t.apply(ctx, selection{entry: e, root: root, scope: root, typedRoot: root})
	}

	o.Apply, o.Fingerprint = true, plan.Fingerprint
	report, err := t.call(ctx, t.host.Node(plan.Node), o)
	t.count(report.Progress)
	for _, line := range report.Failures {
		t.list(&t.report.Failures, line)
	}
	return err
}
