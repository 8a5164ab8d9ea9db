package replication

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"sync/atomic"
	"time"

	"murder/cluster/admin"
	"murder/cluster/pairs/relay"
	"murder/fsm"
	"murder/internal/cyrusadmin"
	"murder/internal/cyrussync"
	"murder/internal/mbox"
	"murder/internal/sleep"
)

// After a restart, a server may lack the files of its newest messages (internal/cyrussync/repair.go). Every restart ends a
// connection of the markers. The leader then reads the mail since Point.Settled, and repairs what is lost.

const (
	// settleTime is far above the time in which a file system writes its changes by itself.
	settleTime = 5 * time.Minute
	// clockMargin is how far Cyrus's clock may be behind the leader's.
	clockMargin = time.Minute
)

// fileCheck is guarded by watcher.mu.
type fileCheck struct {
	interrupt    context.CancelFunc // ends the running check
	failure      string             // of the last one
	next, nextAt time.Time          // the next Point.Settled, and its time
	copied       atomic.Int64       // when whole mailboxes were last copied, in Unix seconds; their new files have old dates
}

// unchecked returns Lag.Unchecked. The caller holds the lock, as for the next two.
func (w *watcher) unchecked() string {
	if !w.point.Unchecked {
		return ""
	}
	return cmp.Or(w.files.failure, "the newest message files are being checked, because a server may have restarted")
}

func (w *watcher) suspectRestart() {
	w.point.Unchecked, w.files.failure = true, ""
	if w.files.interrupt != nil {
		w.files.interrupt()
	}
}

// settle advances Point.Settled to the markers that had reached the replica settleTime ago, even while a mailbox differs.
func (w *watcher) settle() {
	now := w.host.Now()
	if w.point.Time.IsZero() { // the replica is being filled
		w.files.copied.Store(now.Unix())
	}
	if !w.point.Unchecked && now.After(w.files.nextAt) {
		w.point.Settled = cmp.Or(w.files.next, w.point.Settled)
		w.files.next, w.files.nextAt = w.marked, now.Add(settleTime)
	}
}

// mayCheck needs the lock too. The relay refuses a restored backend, and so does the repair.
func (w *watcher) mayCheck() bool { return w.lag.Responds() && !w.lag.Restored && !w.paused() }

func (w *watcher) watchFiles(ctx context.Context) {
	for pause := time.Duration(0); sleep.For(ctx, pause); {
		check, cancel := context.WithCancel(ctx)
		w.mu.Lock()
		due := w.mayCheck() && (w.point.Unchecked || pause == 0) // a restart can also come between two leaders
		since, began := w.point.Settled, time.Now()
		w.files.interrupt = cancel
		w.mu.Unlock()

		pause = roundEvery / 4
		if due {
			err := w.checkFiles(check, since)
			w.recordCheck(check, err)
			if err != nil && check.Err() == nil {
				pause = max(roundEvery, restFactor*time.Since(began))
			}
		}
		cancel()
	}
}

func (w *watcher) recordCheck(check context.Context, err error) {
	w.mu.Lock()
	defer w.unlockAndReport()
	if check.Err() != nil { // it must be repeated
		return
	}

	w.point.Unchecked, w.files.failure = err != nil, ""
	if err != nil {
		w.files.failure = "the message files cannot be checked: " + admin.BriefError(err.Error())
	}
	w.storeSoon()
}

func (w *watcher) checkFiles(ctx context.Context, since time.Time) error {
	// A copy after the restart has lost nothing, and must not make the check read every mailbox.
	from := since.Add(-clockMargin).Unix()
	all := w.files.copied.Load() >= from

	suspects := map[mbox.Server]bool{}
	for _, server := range []mbox.Server{w.backend, w.replica} {
		restarted, known := w.cfg.Backends.Disks.RestartedSince(ctx, server, since)
		suspects[server] = restarted || !known
		w.mu.Lock()
		w.point.Unchecked = w.point.Unchecked || restarted
		w.unlockAndReport()
	}
	if !suspects[w.backend] && !suspects[w.replica] {
		return nil
	}

	pair, err := cyrussync.Open(ctx, w.admin, w.backend, w.replica)
	if err != nil {
		return err
	}
	defer pair.Close()
	for names := range w.sweepAll(w.backend) {
		lost := map[mbox.Name]cyrussync.LostFiles{}
		for _, client := range []*cyrusadmin.Client{pair.Source, pair.Target} {
			if err == nil && suspects[client.Conn().Server] {
				err = w.findLost(ctx, pair, client, names, from, all, lost)
			} else if err == nil {
				err = noop(ctx, client) // a repair needs it, and the sweep can outlast Cyrus's idle timeout
			}
		}
		for name, files := range lost {
			if err == nil {
				err = w.repair(ctx, pair, name, files)
			}
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// findLost adds the files that one server lacks in some mailboxes. Without all, it skips those that have no new mail.
func (w *watcher) findLost(ctx context.Context, pair *cyrussync.Pair, c *cyrusadmin.Client, names []mbox.Name, since int64, all bool,
	lost map[mbox.Name]cyrussync.LostFiles) error {
	folders, err := c.States(ctx, names)
	if err != nil {
		return &serverError{c.Conn().Server, err}
	}

	mounted := false
	for _, f := range folders {
		if f.LastUID == 0 || !all && int64(f.LastAppend()) < since {
			continue
		}
		found, older, err := pair.FindLostFiles(ctx, c, f.Name, since)
		switch {
		case cyrussync.IsRefusal(err): // the comparison reports a mailbox that does not open
		case err != nil:
			return err
		case older && !mounted && MissingFiles(ctx, w.host.Log, w.cfg.Backends.Health, c) != "": // a repair would fill the mount point
			return fmt.Errorf("%s lacks the files of most sampled mailboxes: mount its partitions, and do not run reconstruct", c.Conn().Server)
		case len(found) > 0:
			maps.Copy(found, lost[f.Name])
			lost[f.Name], mounted = found, mounted || older
		}
	}
	return nil
}

func (w *watcher) repair(ctx context.Context, pair *cyrussync.Pair, name mbox.Name, lost cyrussync.LostFiles) error {
	v := w.host.State()
	if replica, _ := relay.Target(v, w.backend); replica != w.replica {
		return errors.New("the roles have changed")
	}
	var account []mbox.Name
	if root := fsm.MoveRoot(name); root.IsInbox() {
		mbox.Subtree(v, root, func(e mbox.Entry) bool {
			account = append(account, e.Name)
			return true
		})
	}

	left, err := pair.Repair(ctx, name, lost, account)
	if err != nil {
		return fmt.Errorf("repairing %s: %w", name, err)
	}
	outcome := "repaired with new UIDs"
	if len(left) > 0 {
		outcome = fmt.Sprintf("%d cannot be repaired, such as UID %d: restore those from a backup", len(left), left[0])
	}
	w.host.Audit(admin.SiteEvent{Kind: admin.EventBackend, Subject: string(w.backend), Bad: len(left) > 0,
		Text: fmt.Sprintf("or its replica had lost the files of %s in %s; %s", admin.Count(len(lost), "message"), name, outcome)})

	if err := pair.SendRepaired(ctx, name, lost); err != nil { // doctor reports it if replication stays stuck
		w.host.Log.Warn("cannot copy a repaired mailbox to the replica", "backend", w.backend, "mailbox", name, "err", err)
	}
	return nil
}

// awaitFiles returns nil when each restart before a time has been noticed, and followed by a check.
func (i *Inspector) awaitFiles(ctx context.Context, after time.Time) error {
	for began := time.Now(); sleep.For(ctx, roundEvery/20); {
		w := i.monitor.watchers.Of(i.backend)
		if w == nil {
			continue
		}
		w.mu.Lock()
		point, failure, possible := w.point, w.files.failure, w.mayCheck()
		w.mu.Unlock()

		switch {
		case failure != "", !possible && time.Since(began) > commandLimit:
			return errors.New(cmp.Or(failure, "the message files cannot be checked: a server does not respond"))
		case point.Seen.Before(after):
			signal(w.pace.namesChanged) // for a round of markers
		case !point.Unchecked:
			return nil
		}
	}
	return ctx.Err()
}
