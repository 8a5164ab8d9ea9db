package recovery

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"time"

	"murder/cluster/admin"
	"murder/cluster/pairs/replication"
	"murder/internal/cyrussync"
	"murder/internal/mbox"
)

// A replica can lose its newest files in a power cut, and take over before the leader has checked them. The old backend then has
// the only intact copies.

// unsettledMargin covers the clocks' difference, and a pair that has recorded no Point.Settled.
const unsettledMargin = 10 * time.Minute

// neverUnsettled is for a successor that has not restarted.
const neverUnsettled = math.MaxInt64

// findUnsettled returns since when the successor may have lost files, in Unix seconds.
func (r *recovery) findUnsettled(ctx context.Context, successor mbox.Server) int64 {
	point := replication.Last(r.host.State(), r.Backend, successor)
	since := cmp.Or(point.Settled, point.Time, point.Seen).Add(-unsettledMargin)
	if restarted, known := r.cfg.Backends.Disks.RestartedSince(ctx, successor, since); known && !restarted {
		return neverUnsettled
	}
	return max(since.Unix(), 0)
}

// repairFiles gives a user's messages that have lost their files on the successor those of the old backend.
func (w *worker) repairFiles(ctx context.Context, root mbox.Name) error {
	successor := w.replacement()
	if home, _ := w.home(root); w.unsettled == neverUnsettled || home == "" || home != successor { // the recovery reports why there is none
		return nil
	}
	p, err := w.pair(ctx, successor)
	if err != nil {
		return err
	}
	folders, err := p.Source.States(ctx, w.listed[root])
	if err != nil {
		return err
	}

	for _, f := range folders {
		repaired, left, err := p.RepairTarget(ctx, f, w.unsettled)
		if err != nil && !cyrussync.IsRefusal(err) { // the recovery reports a mailbox that does not open
			return err
		}
		w.messages.Add(int64(repaired))
		if left > 0 {
			return refusal(fmt.Sprintf("%s has lost the files of %s in %s; copy them there from %s, and repeat the command",
				successor, admin.Count(left, "message"), f.Name, w.Backend))
		}
	}
	return nil
}
