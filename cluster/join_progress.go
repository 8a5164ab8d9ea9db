package cluster

import (
	"context"
	"io/fs"
	"path/filepath"
	"time"

	"murder/cluster/consensus/storage"
	"murder/cluster/peer/outcome"
)

const progressPoll = 100 * time.Millisecond

// JoinWithin is Join, but gives up after the given time without progress; 0 sets no limit. A node that was admitted by then
// continues to fetch the map.
func (n *Node) JoinWithin(ctx context.Context, token string, timeout time.Duration) error {
	if timeout <= 0 {
		return n.Join(ctx, token)
	}

	joining, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		awaitStall(joining, timeout, func() joinProgress { return progressOf(n) })
		cancel()
	}()

	err := n.Join(joining, token)
	if err != nil && joining.Err() != nil && ctx.Err() == nil {
		return outcome.NotProposed("timed out after %s without progress: %v", timeout, err)
	}
	return err
}

// joinProgress changes as long as a join advances.
type joinProgress struct {
	admitted bool
	stored   int64 // bytes on disk, which include a partly received snapshot
	loading  bool  // a received snapshot is being read into memory
	applied  uint64
}

func progressOf(n *Node) joinProgress {
	e := n.engine.Load()
	if e == nil {
		return joinProgress{}
	}
	applied, _ := n.replica.Applied()
	return joinProgress{
		admitted: true, stored: sizeOfTree(filepath.Join(n.cfg.DataDir, storage.RaftDir)),
		loading: applied == 0 && e.stores.SnapshotIndex() > 0, applied: applied,
	}
}

// awaitStall returns when there has been no progress for the given time, or ctx is done.
func awaitStall(ctx context.Context, timeout time.Duration, progress func() joinProgress) {
	last, advanced := progress(), time.Now()
	for time.Since(advanced) < timeout {
		select {
		case <-time.After(progressPoll):
		case <-ctx.Done():
			return
		}
		if now := progress(); now != last || now.loading {
			last, advanced = now, time.Now()
		}
	}
}

// sizeOfTree may count too little if files are renamed meanwhile.
func sizeOfTree(dir string) (size int64) {
	_ = filepath.Walk(dir, func(_ string, info fs.FileInfo, err error) error {
		if err == nil {
			size += info.Size()
		}
		return err
	})
	return size
}
