package move

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"murder/fsm"
	"murder/internal/cyrusadmin"
	"murder/internal/cyrussync"
	"murder/internal/mbox"
)

// probeValid is how long a worker trusts a route after a successful probe.
const probeValid = time.Hour

func (w *worker) probeUser() (mbox.UserID, mbox.Name) {
	user := mbox.UserID(fmt.Sprintf("%s%d-%d", cyrussync.ProbePrefix, w.ID.Job, w.ID.N+1))
	return user, w.ns.Inbox(user)
}

// probe checks that the two backends are apart, and moves an empty user first.
// Only a real XFER shows whether the source allows moves and can log in at the target,
// and that should be known before gigabytes are copied and a real user is locked out.
func (w *worker) probe(ctx context.Context) error {
	if err := w.removeProbe(ctx); err != nil {
		return err
	}
	if err := w.findPartition(ctx); err != nil {
		return err
	}
	r := route{w.From, w.To, cmp.Or(w.pair.Partition, w.params.FromPartition)}
	if err := w.pair.CheckApart(ctx, w.params.FromPartition, r.partition); err != nil {
		return err
	}
	if last, ok := w.probed.Load(r); !w.Name.IsInbox() || ok && time.Since(last.(time.Time)) < probeValid {
		return nil
	}
	if err := w.checkUndeclared(ctx); err != nil {
		return err
	}
	w.Probing = true
	if err := w.enter(fsm.MoveCopying); err != nil {
		return err
	}
	failure := w.moveProbe(ctx, r.partition)
	if failure != nil {
		failure = fmt.Errorf("moving a test user: %w", w.explain(ctx, failure))
		w.disconnect()
	}
	if err := cmp.Or(failure, w.removeProbe(ctx)); err != nil {
		return err
	}
	w.probed.Store(r, time.Now())
	return nil
}

// findPartition queries the backends if the map names none, as after a rename (Cyrus: mboxlist.c, mboxlist_renamemailbox).
func (w *worker) findPartition(ctx context.Context) error {
	for _, c := range []*cyrusadmin.Client{w.pair.Source, w.pair.Target} {
		if w.params.FromPartition != "" {
			return nil
		}
		f, err := c.Folder(ctx, w.Name)
		if err != nil && !errors.Is(err, cyrusadmin.ErrNoMailbox) {
			return err
		}
		w.params.FromPartition = f.Partition
	}

	w.params.FromPartition = cmp.Or(w.params.FromPartition, "default") // the copy reports the missing mailbox
	return nil
}

func (w *worker) moveProbe(ctx context.Context, partition string) error {
	_, inbox := w.probeUser()
	if err := w.pair.Source.CreateOn(ctx, inbox, w.params.FromPartition); err != nil {
		return fmt.Errorf("%s: %w", w.From, err)
	}
	f, err := w.pair.Source.Folder(ctx, inbox)
	if err != nil {
		return fmt.Errorf("%s: %w", w.From, err)
	}
	defer func(own string) { w.pair.Partition = own }(w.pair.Partition)
	w.pair.Partition = partition
	if err := w.pair.Xfer(ctx, inbox, w.To); err != nil {
		return err
	}
	// XFER can leave the empty directory behind. This puts the user over it again, for removeProbe.
	if err := w.pair.Source.Apply(ctx, cyrusadmin.EmptyFolder(inbox, f.UniqueID, f.Partition, f.ACL), nil); err != nil {
		w.host.Log.Info("the empty folder of a test user stays on a backend's disk", "backend", w.From, "err", err)
	}
	return nil
}

// removeProbe deletes the probe user from both backends and from the map.
func (w *worker) removeProbe(ctx context.Context) error {
	if !w.Probing {
		return nil
	}
	user, inbox := w.probeUser()
	err := w.connect(ctx)
	if err == nil {
		err = cmp.Or(cyrussync.DeleteProbe(ctx, w.pair.Source, inbox), cyrussync.DeleteProbe(ctx, w.pair.Target, inbox))
	}
	// Also if a backend is lost: its record would stay in transfer.
	if err := cmp.Or(err, w.forget(ctx, inbox)); err != nil {
		return fmt.Errorf("removing the test user %s: %w", user, err)
	}
	w.Probing = false
	return nil
}
