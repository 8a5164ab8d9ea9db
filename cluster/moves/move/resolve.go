package move

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"murder/cluster/admin"
	"murder/cluster/backends"
	"murder/cluster/service/jobs"
	"murder/fsm"
	"murder/internal/cyrusadmin"
	"murder/internal/cyrussync"
	"murder/internal/mbox"
)

// xferGrace is how long an XFER may need to get its lock. Before that, nothing shows that it runs.
// Cyrus: imapd.c, cmd_xfer, first connects to the target, within client_timeout (10 s).
const xferGrace = 12 * time.Second

// resolve finds out what has become of a switch, and repairs one that was interrupted. Without an error, the map and the
// backends agree that one of the two has everything.
//
// Cyrus: imapd.c, do_xfer, deactivates all names, marks and sends each mailbox, deletes them at the source with the inbox
// last, and then has the target activate them. So the target is complete once the source has dropped anything.
func (w *worker) resolve(ctx context.Context) (moved bool, err error) {
	if !w.Name.IsInbox() {
		return w.resolveShared(ctx)
	}
	if _, entries, err := w.unmoved(ctx); err != nil || len(entries) == 0 {
		return err == nil, err
	}
	source, err := w.dial(ctx, w.From) // the target may be down
	if err != nil {
		return false, fmt.Errorf("connecting to %s: %w", w.From, err)
	}
	defer source.Close()
	if err := w.awaitXfer(ctx, source); err != nil {
		return false, err
	}
	v, entries, err := w.unmoved(ctx)
	if err != nil || len(entries) == 0 {
		return err == nil, err
	}
	inbox, _ := v.Get(w.Name)
	entries = slices.Insert(slices.DeleteFunc(entries, func(e mbox.Entry) bool { return e.Name == w.Name }), 0, inbox)
	answers, err := presence(ctx, source, namesOf(entries))
	if err != nil {
		return false, err
	}
	switch gone := answers[0].Presence == cyrusadmin.Absent; {
	case inbox.State == mbox.Absent:
		return false, jobs.Permanent(fmt.Errorf("%s was removed from the map during the switch: both copies are kept", w.params.Name))
	case activeAt(inbox, w.To) && gone:
		return true, w.complete(ctx, entries[1:])
	case inbox.Transfer && gone:
		return true, w.complete(ctx, entries)
	case activeAt(inbox, w.To):
		return false, jobs.Permanent(fmt.Errorf("the map has %s on %s, but %s has it too: see murderctl doctor", w.params.Name, w.To, w.From))
	case gone:
		return false, outage{fmt.Errorf("%s lacks %s, although no transfer has begun: check its volumes", w.From, w.Name)}
	}
	return false, w.rollBack(ctx, v, entries, answers)
}

// unmoved returns the records that are still at the source or in transfer.
func (w *worker) unmoved(ctx context.Context) (*fsm.View, []mbox.Entry, error) {
	v, err := w.currentMap(ctx)
	if err != nil {
		return nil, nil, err
	}
	return v, slices.DeleteFunc(records(v, w.ns, w.Name), func(e mbox.Entry) bool { return !w.onSource(e) }), nil
}

// onSource includes the records that a failover of the source has not switched.
func (w *worker) onSource(e mbox.Entry) bool {
	return w.host.State().Serving(e.Location.Server()) == w.From
}

// awaitXfer returns when no XFER of the user is running or about to.
func (w *worker) awaitXfer(ctx context.Context, source *cyrusadmin.Client) error {
	for {
		grace := time.Duration(0)
		if w.Unanswered != 0 {
			grace = time.UnixMilli(w.Unanswered).Add(xferGrace).Sub(w.host.Now())
		}
		_, err := source.Folder(ctx, w.Name) // waits for the user's lock
		if errors.Is(err, cyrusadmin.ErrNoMailbox) {
			return nil
		}
		if inbox, _ := w.host.State().Get(w.Name); err != nil || grace <= 0 || inbox.Transfer {
			return err
		}
		select {
		case <-time.After(min(grace, time.Second)):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func presence(ctx context.Context, c *cyrusadmin.Client, names []mbox.Name) ([]cyrusadmin.Answer, error) {
	naming, err := c.Naming(ctx)
	if err != nil {
		return nil, err
	}
	external := make([]mbox.Extern, len(names))
	for i, name := range names {
		external[i] = naming.External(name)
	}
	return c.ACLs(ctx, external)
}

// complete activates at the target what the source has given up. What the target lacks stays, and makes the move suspect.
func (w *worker) complete(ctx context.Context, entries []mbox.Entry) error {
	if err := w.connect(ctx); err != nil {
		return err
	}
	folders, err := w.pair.Target.Folders(ctx, w.Name)
	if err != nil {
		return err
	}
	if len(folders) == 0 || folders[0].UniqueID != w.Source.UniqueID {
		return outage{fmt.Errorf("neither %s nor %s has %s: check their volumes", w.From, w.To, w.Name)}
	}
	arrived := make(map[mbox.Name]cyrusadmin.Folder, len(folders))
	for _, f := range folders {
		arrived[f.Name] = f
	}
	v := w.host.State()
	_, failedOver := w.lostTarget(v)
	var writes []mbox.Write
	for _, e := range entries {
		switch f, ok := arrived[e.Name]; {
		case !e.Transfer:
		case ok:
			if hold, held := v.Transfer(e.Name); held && failedOver { // the successor may have an earlier ACL
				f.ACL = hold.ACL
			}
			writes = append(writes, activation(e, mbox.At(w.To, f.Partition), f.ACL))
		case strings.HasSuffix(string(e.Name), ".#sieve"): // Cyrus: xfer_reactivate, for a target that stores scripts as files
			writes = append(writes, removal(e))
		}
	}
	return w.write(ctx, writes...)
}

// rollBack makes the source whole and active again. It is possible as long as the source has the inbox.
func (w *worker) rollBack(ctx context.Context, v *fsm.View, entries []mbox.Entry, answers []cyrusadmin.Answer) error {
	var writes []mbox.Write
	for i, e := range entries {
		switch answers[i].Presence {
		case cyrusadmin.Unknown: // only a push clears the mark
			return outage{fmt.Errorf("%s still has %s marked as moving: run %s there", w.From, e.Name, admin.CyrusCommand("ctl_mboxlist", "-m"))}
		case cyrusadmin.Absent:
			w.Restoring = true
		}
		if hold, ok := v.Transfer(e.Name); ok {
			writes = append(writes, activation(e, mbox.At(w.From, hold.Location.Partition()), hold.ACL))
		}
	}
	// The target has the only copy of what the source has dropped, and another XFER would delete it there too.
	// Cyrus: sync_support.c, do_folders, deletes the replica's folders for which the master has a tombstone.
	if w.Restoring {
		w.host.Log.Warn("a source has lost folders in an interrupted transfer; copying them back", "move", backends.MoveID(w.ID), "mailbox", w.Name)
		if err := w.enter(fsm.MoveSwitching); err != nil {
			return err
		}
		if err := w.connect(ctx); err != nil {
			return err
		}
		if err := w.pair.CopyBack(ctx, w.Name, namesOf(entries)); err != nil {
			return err
		}
		restored, err := presence(ctx, w.pair.Source, namesOf(entries))
		if err != nil {
			return err
		}
		for i, e := range entries {
			if e.Transfer && restored[i].Presence != cyrusadmin.Present {
				return jobs.Permanent(fmt.Errorf("neither %s nor %s has %s: see murderctl doctor", w.From, w.To, e.Name))
			}
		}
		w.Restoring = false
	}
	return w.write(ctx, writes...)
}

// A shared mailbox moves without XFER, so the worker changes the map. The name is in transfer while the source has
// renamed the mailbox: mail waits even if the hold ends, and of two conditional activations only one succeeds.

func (w *worker) transferShared(ctx context.Context) error {
	e, _ := w.host.State().Get(w.Name)
	if err := w.write(ctx, mbox.Write{Kind: mbox.Deactivate, Name: w.Name, Location: e.Location}); err != nil {
		return err
	}
	return w.moveShared(ctx)
}

func (w *worker) moveShared(ctx context.Context) error {
	var e mbox.Entry
	return w.pair.MoveShared(ctx, w.Name, cyrussync.Switch{
		MoreReaders: w.readers,
		Done: func(ctx context.Context) (bool, error) {
			v, err := w.currentMap(ctx)
			if err != nil {
				return false, err
			}
			if e, _ = v.Get(w.Name); !e.Transfer && !activeAt(e, w.To) {
				return false, fmt.Errorf("the record of %s has changed during the switch", w.Name)
			}
			return !e.Transfer, nil
		},
		Commit: func(ctx context.Context, f cyrusadmin.Folder) error {
			return w.write(ctx, activation(e, mbox.At(w.To, f.Partition), f.ACL))
		},
	})
}

func (w *worker) resolveShared(ctx context.Context) (moved bool, err error) {
	v, err := w.currentMap(ctx)
	if err != nil {
		return false, err
	}
	e, _ := v.Get(w.Name)
	if !w.onSource(e) {
		return true, nil
	}
	source, err := w.dial(ctx, w.From)
	if err != nil {
		return false, fmt.Errorf("connecting to %s: %w", w.From, err)
	}
	defer source.Close()
	if hold, ok := v.Transfer(w.Name); ok {
		if err := w.write(ctx, activation(e, mbox.At(w.From, hold.Location.Partition()), hold.ACL)); err != nil {
			return false, err
		}
	}
	if err := cyrussync.Thaw(ctx, source, w.Name); err != nil {
		return false, err
	}
	return false, w.forget(ctx, cyrussync.FrozenName(w.Name))
}

// finishShared removes the original from the source. The cleanup looks at the source's replica again, which may be down now.
func (w *worker) finishShared(ctx context.Context) error {
	frozen := cyrussync.FrozenName(w.Name)
	if err := w.forget(ctx, frozen); err != nil {
		return err
	}
	switch err := w.pair.RemoveOriginal(ctx, w.Name); {
	case errors.Is(err, cyrussync.ErrReplicaBehind) && !w.aborting():
		return w.postponeForReplica(err)
	case errors.Is(err, cyrussync.ErrKept):
		return w.suspect(fmt.Sprintf("the original is kept as %s: %v", frozen, err))
	case err != nil:
		return err
	}
	if w.site.Peers(w.From).Replica != "" {
		w.CleanupAt = w.host.Now().Add(w.settings.RetryDelay).UnixMilli()
	}
	return w.forget(ctx, frozen)
}

// forget removes the records of a temporary mailbox, which a push may have added.
func (w *worker) forget(ctx context.Context, root mbox.Name) error {
	v, err := w.currentMap(ctx)
	if err != nil {
		return err
	}
	var writes []mbox.Write
	for _, e := range records(v, w.ns, root) {
		writes = append(writes, removal(e))
	}
	return w.write(ctx, writes...)
}
