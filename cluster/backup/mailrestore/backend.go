package mailrestore

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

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
	from, errFrom := t.backend(v, t.Backend)
	to, errTo := t.backend(v, t.To)
	if err := cmp.Or(errFrom, errTo); err != nil {
		return err
	}
	if err := t.checkLost(ctx, v, from, to); err != nil {
		return err
	}

	roots, copies, err := t.lostAccounts(ctx, v, from, to)
	if err != nil {
		return err
	}
	run, err := ReadableRun(ctx, t.repo, t.At, t.note)
	if err != nil {
		return err
	}
	saved := t.savedAccounts(v, run, from)
	t.describeBackend(v, from, to, roots, saved)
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
		if deleted := t.ns.IsDeleted(e.Name); deleted && (from != to || e.Missing) {
			copies = append(copies, e) // a record that is restored meanwhile has changed, and stays
		} else if !deleted && e.Name == fsm.MoveRoot(e.Name) {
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

// savedAccounts returns a run's entries by their present names.
func (t *task) savedAccounts(v *fsm.View, run *mailrepo.Run, from mbox.Server) map[mbox.Name]mailrepo.Entry {
	saved := map[mbox.Name]mailrepo.Entry{}
	for _, e := range run.Accounts {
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
	return saved
}

func (t *task) describeBackend(v *fsm.View, from, to mbox.Server, roots []mbox.Name, saved map[mbox.Name]mailrepo.Entry) {
	var unsaved, older []mbox.Name
	for _, root := range roots {
		e, found := saved[root]
		if t.report.add(Progress{1, e.Messages, uint64(e.Bytes)}); !found {
			unsaved = append(unsaved, root)
		} else if e.Failure != "" {
			older = append(older, root)
		}
	}
	t.report.Server, t.report.Unsaved = to, len(unsaved)

	if lost := toFence(v, from, to); len(lost) > 0 {
		t.note("Fenced first, so that frontends and MUPDATE refuse them: %s. Make sure that they are off.", admin.Examples(lost, 0))
	}
	if len(older) > 0 {
		t.note("The last run could not read %s. They get an earlier backup.", admin.CountNames(older, "account"))
	}
	if len(unsaved) > 0 {
		t.note("This backup lacks %s. Each gets another backup, from any node, or else is created empty and without a quota.", admin.CountNames(unsaved, "account"))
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
	return cmp.Or(group.Wait(), ctx.Err())
}

// recreateOne looks in all repositories for an account without an entry. An empty one would take its name.
func (t *task) recreateOne(ctx context.Context, root mbox.Name, e mailrepo.Entry) error {
	s := selection{entry: e, root: root, scope: root, typedRoot: root}
	if e.Index != "" {
		return t.apply(ctx, s)
	}

	for _, at := range slices.Compact([]time.Time{t.At, {}}) { // a later backup is better than none
		o := order{Name: string(root), To: t.To, At: at, Lost: true}
		plan, err := t.bestPlan(ctx, o)
		if err != nil {
			return err
		}
		if !plan.Saved.IsZero() {
			o.Apply, o.Fingerprint = true, plan.Fingerprint
			reply := t.send(ctx, o, t.host.Node(plan.Node))[0]
			t.count(reply.Out.Progress)
			t.list(&t.report.Notes, slices.Concat(plan.Notes, reply.Out.Notes)...)
			t.list(&t.report.Failures, reply.Out.Failures...)
			return reply.Err
		}
	}
	return t.apply(ctx, s)
}
