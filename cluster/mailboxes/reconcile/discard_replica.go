package reconcile

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"murder/internal/cyrussync"
	"murder/internal/mbox"
)

// doubtEvery is shorter than the leader takes to protect a pair again.
const doubtEvery = 200 * time.Millisecond

// protectedBy returns the backend that loses a second copy with a deletion, or "". A root that the map lacks counts, because
// the replica may have missed its rename.
func (d *discarding) protectedBy(deletion cyrussync.Deletion) mbox.Server {
	backend := d.view.Pair(d.server).Primary()
	if e, mapped := d.view.Get(deletion.Root); mapped && e.Location.Server() != backend {
		return ""
	}
	return backend
}

// deleteCopy keeps a synchronous pair from counting as protected while its replica loses mailboxes. No sync log has
// that change, so only the comparison that follows a doubt copies them again.
func (d *discarding) deleteCopy(ctx context.Context, deletion cyrussync.Deletion) error {
	backend := d.protectedBy(deletion)
	if backend == "" {
		return cyrussync.Delete(ctx, deletion)
	}

	doubt := func() error { // also after a cancellation, which may have come between two folders
		cause := fmt.Sprintf("an operator has deleted %s on its replica", deletion.Root)
		if err := d.cfg.Doubt(context.WithoutCancel(ctx), backend, cause); err != nil {
			return fmt.Errorf("recording that %s is not protected: %w", backend, err)
		}
		return nil
	}

	// The guard runs after the probe, which takes seconds, and just before the first folder is deleted.
	var repeating sync.WaitGroup
	var last error
	deleted := make(chan struct{})
	begin := sync.OnceValue(func() error {
		repeating.Go(func() { last = repeatUntil(deleted, doubt) })
		return doubt()
	})
	inUse := deletion.Guard
	deletion.Guard = func(ctx context.Context, name mbox.Name, at mbox.Server) error {
		if err := inUse(ctx, name, at); err != nil {
			return err
		}
		return begin()
	}

	err := cyrussync.Delete(ctx, deletion)
	close(deleted)
	repeating.Wait()
	return errors.Join(err, last)
}

// repeatUntil returns the result of a last call, which begins after done is closed.
func repeatUntil(done <-chan struct{}, call func() error) error {
	for tick := time.Tick(doubtEvery); ; {
		select {
		case <-tick:
			_ = call() // the next one makes up for it
		case <-done:
			return call()
		}
	}
}
