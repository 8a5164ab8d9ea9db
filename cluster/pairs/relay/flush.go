package relay

import (
	"context"
	"sync/atomic"
)

// flushes lets one flush of both servers' disks serve all callers who were waiting when it began.
type flushes struct {
	changes atomic.Uint64 // counts the events after which a new flush is needed
	turn    chan struct{}
	covered uint64 // the count before the last flush that has succeeded; turn guards it
}

// share returns nil when a flush that began after the latest change has succeeded.
func (f *flushes) share(ctx context.Context, flush func() error) error {
	wanted := f.changes.Load()
	return inTurn(ctx, f.turn, func() error {
		if f.covered >= wanted {
			return nil
		}
		covered := f.changes.Load()
		err := flush()
		if err == nil {
			f.covered = covered
		}
		return err
	})
}
