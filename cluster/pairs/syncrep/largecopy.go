package syncrep

import (
	"context"
	"errors"
	"time"

	"murder/fsm"
	"murder/internal/sleep"
)

// Cyrus replicates a mailbox in one piece, and a joining pair's deliveries would wait behind it. So with the mode prefer, a large
// copy is made while the pair is out. It was not protected before either.

// largeCopyEvery keeps a copy that always fails from keeping the pair out.
const largeCopyEvery = 10 * time.Minute

var errLargeCopy = errors.New("its replica lacks many messages, which are being copied")

// beforeLargeCopy ends a round that would stall deliveries.
func (w *pairWatch) beforeLargeCopy() error {
	if w.mode(w.Backend) == fsm.SyncPrefer && time.Since(w.copyFailed) > largeCopyEvery {
		return errLargeCopy
	}
	return nil
}

// copyWhileOut leaves little to copy for the next round.
func (w *pairWatch) copyWhileOut(ctx context.Context) error {
	if err := w.Doubt(ctx, w.Backend, errLargeCopy.Error()); err != nil {
		return err
	}

	err := w.inspector.Complete(ctx, w.awaitBacklog, func() error { return nil })
	if err != nil {
		w.copyFailed = time.Now()
	}
	return err
}

// awaitBacklog is a barrier without a time limit. A failover or a switchover ends it.
func (w *pairWatch) awaitBacklog(ctx context.Context) error {
	for {
		if record, _ := w.record(); record.Seal != 0 || !needsBarriers(w.host.State(), w.Backend) {
			return errOvertaken
		}

		err := w.barrier(ctx)
		w.noteDelay(err)
		if err == nil || !sleep.For(ctx, retryEvery) {
			return err
		}
	}
}
