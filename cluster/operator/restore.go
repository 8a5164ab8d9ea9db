package operator

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"hash"
	"io"
	"slices"
	"strings"

	"murder/cluster/admin"
	"murder/cluster/consensus/commit"
	"murder/cluster/peer/outcome"
	"murder/fsm"
	"murder/internal/mbox"
)

// Restore brings the map back to what a backup holds: it compares the two and, with apply, writes the
// difference like any other change, so that every copy, slave and history sees it. Nodes, settings
// and reservations stay as they are; backends that were lost with their cluster come back. Without apply it only counts.
//
// Names that are reserved, or that change meanwhile, are left alone and reported.
func (o *Operator) Restore(ctx context.Context, backup io.Reader, apply bool) (admin.RestoreReport, error) {
	return o.RestoreAsOf(ctx, backup, apply, 0)
}

// RestoreAsOf is Restore for a plan that was made at a log index: names that changed after it are left alone.
// Index 0 means now.
func (o *Operator) RestoreAsOf(ctx context.Context, backup io.Reader, apply bool, index uint64) (admin.RestoreReport, error) {
	var report admin.RestoreReport
	m, err := fsm.ReadSnapshot(backup)
	if err != nil {
		return report, outcome.Refuse("the backup cannot be read: %v", err)
	}
	if _, err := o.node.Barrier(ctx); err != nil {
		return report, err
	}
	old, now := m.View(), o.node.State()
	if have, want := now.Setting(fsm.SettingClusterID), old.Setting(fsm.SettingClusterID); have != want {
		// The cluster that it is of may be lost, and this the one that takes its place.
		var would admin.RestoreReport
		if err := o.restore(ctx, now, old, false, 0, &would); err != nil {
			return report, fmt.Errorf("comparing: %w", err)
		}
		if would.Changes+would.Deletes > 0 || anyReserved(now) { // what was reserved in the backup is no mailbox of this one
			return report, outcome.Refuse("the backup is of cluster %s, but this is cluster %s, which has its own mailboxes: restore it into a new, empty cluster", want, have)
		}
	}
	report.BackupIndex, report.Index = old.Index(), now.Index()
	if report.Backends, err = o.restoreBackends(ctx, now, old, apply); err != nil {
		return report, err
	}
	if report.Inherited, err = o.restoreInherited(ctx, now, old, apply); err != nil {
		return report, err
	}
	if report.Locks, err = o.restoreLocks(ctx, now, old, apply); err != nil {
		return report, err
	}
	if err := o.restoreCredentials(ctx, now, old, apply); err != nil {
		return report, fmt.Errorf("restoring revocations and token bindings: %w", err)
	}
	if err := o.restore(ctx, now, old, apply, index, &report); err != nil {
		return report, fmt.Errorf("restoring: %w", err)
	}
	if apply {
		o.restoreAudit(ctx, now, old)
	}
	return report, nil
}

func anyReserved(v *fsm.View) (found bool) {
	v.Ascend("", func(e mbox.Entry) bool {
		found = e.State == mbox.Reserved
		return !found
	})
	return found
}

// restore makes a map that was like now like old.
func (o *Operator) restore(ctx context.Context, now, old *fsm.View, apply bool, asOf uint64, report *admin.RestoreReport) error {
	r := restorer{node: o.node, ctx: ctx, apply: apply, asOf: asOf, report: report, digest: sha256.New()}
	r.by = strings.TrimPrefix(admin.CallerOf(ctx).Name+" on "+o.id, " on ")
	r.begin = func() error { return o.markIncomplete(ctx, fsm.IncompleteRestoring) }
	fsm.Diff(now, old, func(c mbox.Change) bool {
		r.change(now, old, c)
		return r.err == nil
	})
	r.flush()
	for len(r.ahead) > 0 {
		r.settle()
	}
	if r.begin == nil { // also after a failure: some records may have been written
		r.err = errors.Join(r.err, o.markIncomplete(context.WithoutCancel(ctx), fsm.IncompleteRestored))
	}
	report.Fingerprint = hex.EncodeToString(r.digest.Sum(nil))
	report.Applied = apply && r.err == nil
	return r.err
}

// markIncomplete defers mail for unknown users until the backends have been read: they are newer than the backup.
func (o *Operator) markIncomplete(ctx context.Context, why string) error {
	ctx, cancel := commit.WithDeadline(ctx)
	defer cancel()
	return o.propose(ctx, fsm.SetSetting{Key: fsm.SettingIncomplete, Value: why})
}

const (
	// maxLeftAlone is how many of the names that are left alone are reported by name.
	maxLeftAlone = 100
	// batchesAhead is how many batches are under way: no name depends on another.
	batchesAhead = 8
)

type restorer struct {
	node   Node
	ctx    context.Context
	apply  bool
	asOf   uint64
	by     string       // the operator and the node, for the history
	digest hash.Hash    // of the changes
	begin  func() error // runs before the first write, and is nil after it
	report *admin.RestoreReport
	batch  []mbox.Write
	ahead  []chan written // oldest first
	err    error
}

type written struct {
	batch    []mbox.Write
	verdicts []mbox.Verdict
	err      error
}

func (r *restorer) change(now, old *fsm.View, c mbox.Change) {
	have, exists := now.Get(c.Name)
	w := mbox.Write{Name: c.Name, By: mbox.Session{ID: mbox.RestoreSession, Identity: "restore", Peer: r.by}}
	switch {
	case c.State == mbox.Reserved || have.State == mbox.Reserved || r.changedSincePlan(now, c.Name):
		r.leave(c.Name) // somebody is at work on it, now or then
		return
	case now.MoveTarget(c.Name) != "": // the backup may name the target, whose copy is incomplete
		r.leave(c.Name)
		return
	case c.State == mbox.Active && c.Location != have.Location && outOfService(now, old, c.Location.Server(), exists):
		r.leave(c.Name)
		return
	case exists && c.Location == have.Location && c.ACL == have.ACL:
		return // only the missing mark differs, and the backup's is out of date
	case c.State == mbox.Absent:
		r.report.Deletes++
		w.Kind, w.IfIndex = mbox.Remove, have.Index
	default:
		if exists {
			r.report.Changes++
			w.IfIndex = have.Index
		} else {
			r.report.Adds++
			w.IfIndex = mbox.IfAbsent
		}
		w.Kind, w.Location, w.ACL = mbox.Activate, c.Location, c.ACL
		w.By.Servers, w.By.Flags = []mbox.Server{c.Location.Server()}, mbox.Permissive|mbox.Takeover
	}
	fmt.Fprintf(r.digest, "%q %q %q %q\n", c.Name, have.Location, w.Location, w.ACL)
	if r.batch = append(r.batch, w); len(r.batch) == commit.MaxUnit {
		r.flush()
	}
}

func (r *restorer) changedSincePlan(now *fsm.View, name mbox.Name) bool {
	if r.asOf == 0 {
		return false
	}
	if e, ok := now.Get(name); ok {
		return e.Index > r.asOf
	}
	t, ok := now.Tombstone(name)
	return ok && t.Deleted > r.asOf
}

// RestoreChanges describes the dry run of a restore in the form that all commands share.
func RestoreChanges(r admin.RestoreReport) admin.Plan {
	p := admin.Plan{
		Subject: fmt.Sprintf("backup at index %d", r.BackupIndex), Fingerprint: r.Fingerprint,
		Changes: []admin.Change{{Action: "add", Count: r.Adds}, {Action: "change", Count: r.Changes}, {Action: "delete", Count: r.Deletes}},
		Summary: fmt.Sprintf("the map at index %d will be restored to index %d: %d added, %d changed, %d deleted, %d skipped",
			r.Index, r.BackupIndex, r.Adds, r.Changes, r.Deletes, r.Skipped),
		AsOf: r.Index,
	}
	p.Changes = slices.DeleteFunc(p.Changes, func(c admin.Change) bool { return c.Count == 0 })
	for _, name := range r.Backends {
		p.Changes = append(p.Changes, admin.Change{Action: "register", Name: name})
		p.Summary += fmt.Sprintf("\nbackend %s will be registered again, with the password that it had", name)
	}
	for _, name := range r.Inherited {
		p.Changes = append(p.Changes, admin.Change{Action: "inherit", Name: name})
		p.Summary += "\n" + name + " is not registered, and will get the frontends' password again"
	}
	if n := len(r.Locks); n > 0 {
		p.Changes = append(p.Changes, admin.Change{Action: "lock", Count: n})
		p.Summary += "\n" + admin.Count(n, "user") + " will be locked again"
	}
	return p
}

func (r *restorer) leave(name mbox.Name) {
	r.report.Skipped++
	if len(r.report.LeftAlone) < maxLeftAlone {
		r.report.LeftAlone = append(r.report.LeftAlone, string(name))
	}
}

func (r *restorer) flush() {
	batch := r.batch
	r.batch = nil
	if !r.apply || r.err != nil || len(batch) == 0 {
		return
	}
	if r.begin != nil {
		if r.err, r.begin = r.begin(), nil; r.err != nil {
			return
		}
	}
	c := make(chan written, 1)
	go func() {
		verdicts, err := r.node.Write(r.ctx, batch)
		c <- written{batch, verdicts, err}
	}()
	if r.ahead = append(r.ahead, c); len(r.ahead) == batchesAhead {
		r.settle()
	}
}

// settle waits for the oldest batch under way.
func (r *restorer) settle() {
	done := <-r.ahead[0]
	r.ahead = r.ahead[1:]
	if r.err == nil {
		r.err = done.err
	}
	for i, v := range done.verdicts {
		if v.Outcome == mbox.Done {
			continue
		}
		w := done.batch[i]
		r.leave(w.Name)
		switch {
		case w.Kind == mbox.Remove:
			r.report.Deletes--
		case w.IfIndex == mbox.IfAbsent:
			r.report.Adds--
		default:
			r.report.Changes--
		}
	}
}
