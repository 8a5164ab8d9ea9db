package switchover

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"murder/cluster/pairs/replication"
	"murder/fsm"
	"murder/internal/mbox"
	"murder/internal/sleep"
)

// reversedLimit is how long the check after the swap waits for replication, and for a server that fails. All sessions then log
// in to the new server at once, so the relay's login and our own can be slow or time out.
const reversedLimit = 2 * time.Minute

// lateChanges is what has reached only the old server.
type lateChanges struct {
	found []mbox.Name // by any attempt, sorted
	left  []mbox.Name // after the last merge
	fix   string      // the command that merges left
}

// checkOldServer tests the reversed replication, and has Cyrus merge what has reached only the old server, such as a delivery
// that bypassed the frontends. It returns the number of merged mailboxes.
func (w *worker) checkOldServer(ctx context.Context) (merged int, err error) {
	w.markers = replication.Pair{Host: w.host, Admin: w.admin, Backend: w.To, Replica: w.From}
	defer w.markers.Close()

	var late lateChanges
	err = w.retry(ctx, func() error {
		if err := w.sync(ctx, reversedLimit); err != nil {
			return fmt.Errorf("replication to %s does not work yet: %w; the servers have swapped roles, so see murderctl doctor", w.From, err)
		}
		if err := w.mergeLate(ctx, &late); err != nil {
			return fmt.Errorf("the last comparison failed: %w", err)
		}
		return nil
	})

	merged = len(late.found) - len(late.left)
	if err == nil && len(late.left) > 0 {
		err = fmt.Errorf("%d mailboxes have changes only on %s, such as %.80s: stop what connects to it directly, then run on %s: %s",
			len(late.left), w.From, late.left[0], w.To, late.fix)
	}
	return merged, err
}

// retry repeats check for reversedLimit after its first failure. A replica that is behind has had that time already.
func (w *worker) retry(ctx context.Context, check func() error) error {
	err := check()
	deadline := time.Now().Add(reversedLimit)

	for err != nil && !errors.Is(err, replication.ErrBehind) && time.Now().Before(deadline) {
		sleep.For(ctx, retryDelay)

		// An automatic failover of the new server cancels the job, and waits for its end.
		if w.task.Job.State == fsm.JobAborted || w.task.Continue() != nil {
			break
		}

		w.host.Log.Info("retrying the check after a switchover", "backend", w.From, "err", err)
		err = check()
	}
	return err
}

// mergeLate is one attempt at the comparison and the merge.
func (w *worker) mergeLate(ctx context.Context, late *lateChanges) error {
	p, err := w.dial(ctx, w.To, w.From)
	if err != nil {
		return err
	}
	defer p.close()

	naming, err := p.backend.Naming(ctx)
	if err != nil {
		return err
	}
	ahead, err := w.scan(ctx, w.To, p.aheadOnReplica)
	if err != nil {
		return err
	}
	late.found = slices.Compact(slices.Sorted(slices.Values(slices.Concat(late.found, ahead))))
	late.left = ahead

	if len(ahead) > 0 {
		left, err := w.merge(ctx, p, ahead)
		if err != nil {
			return err
		}
		late.left, late.fix = left, syncMailboxes(naming, left)
	}
	if len(late.left) > 0 {
		return nil
	}

	// A user may have activated another script between complete and the hold.
	return w.relinkScripts(ctx, p.backend, mailboxesAt(w.host.State(), w.To))
}

// merge has Cyrus replicate the mailboxes, and returns those that are still ahead on the old server.
func (w *worker) merge(ctx context.Context, p pair, names []mbox.Name) ([]mbox.Name, error) {
	if err := p.backend.Touch(ctx, names); err != nil {
		return nil, err
	}
	if err := w.sync(ctx, reversedLimit); err != nil {
		return nil, err
	}
	return p.aheadOnReplica(ctx, names)
}
