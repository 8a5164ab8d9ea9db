package move

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"murder/internal/cyrussync"
	"murder/internal/mbox"
)

// XFER compares only indexes, and can delete the source's files at once. So the copy must be on stable storage before it.

// heldFlushLimit is how long a held user may wait for a flush.
const heldFlushLimit = 10 * time.Second

func (w *worker) flush(ctx context.Context) error {
	if err := w.cfg.Backends.Disks.Flush(ctx, w.To, w.site.Peers(w.To).Replica); err != nil {
		return outage{err}
	}
	return nil
}

// persistCopy flushes the copy, and begins it again if a power cut since began has destroyed some of its files. interrupted
// decides for a server that cannot tell when it has started.
func (w *worker) persistCopy(ctx context.Context, began time.Time, interrupted bool) error {
	if err := w.flush(ctx); err != nil {
		return err
	}

	for _, server := range []mbox.Server{w.To, w.site.Peers(w.To).Replica} {
		restarted, known := w.cfg.Backends.Disks.RestartedSince(ctx, server, began)
		if server == "" || !restarted && (known || !interrupted) {
			continue
		}
		damaged, err := w.pair.FindDamaged(ctx, server, w.Name)
		if err != nil {
			return err
		}
		if damaged != "" {
			return cmp.Or[error](w.removeCopy(ctx, cyrussync.Ours), outage{fmt.Errorf("%s has lost files of %s, so it is copied again", server, damaged)})
		}
	}
	return nil
}

// persistLatest covers the mail that has arrived since persistCopy. MoveShared does that itself.
func (w *worker) persistLatest(ctx context.Context) error {
	if !w.Name.IsInbox() {
		return nil
	}
	if w.cfg.Backends.Disks.NeedsFlush(ctx, w.To) {
		if err := w.pair.CopyLatest(ctx, w.Name, w.snapshot); err != nil {
			return err
		}
	}
	return w.flushHeld(ctx)
}

func (w *worker) flushHeld(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, heldFlushLimit)
	defer cancel()
	return w.flush(ctx)
}
