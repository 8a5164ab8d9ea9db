package cluster

import (
	"context"
	"fmt"
	"time"

	"murder/cluster/consensus/storage"
	"murder/cluster/peer/identity"
	"murder/cluster/peer/outcome"
)

const (
	spaceInterval = 5 * time.Second
	yieldInterval = time.Minute // between two attempts to let another lead
)

// watchSpace makes a coordinator whose disk fills up step aside in good time. A learner goes on, and stays ready: it
// serves from memory, and so may all others whose disk fills up at the same time. But it can keep no snapshot for its
// next start, and it says so.
func (n *Node) watchSpace(e *engine) {
	t := time.NewTicker(n.cfg.hooks.spaceInterval)
	defer t.Stop()
	var yielded time.Time
	for {
		s := n.dir.Space()
		low := s.Less(storage.RoomToWarn)
		if low != n.spaceLow.Swap(low) {
			if low {
				n.log.Warn("disk is nearly full", "free_mib", s.Free>>20, "size_mib", s.Size>>20)
			} else {
				n.log.Info("disk has free space again", "free_mib", s.Free>>20)
			}
		}
		switch {
		case e.identity.Role != identity.Coordinator:
		case s.Less(storage.RoomToStop):
			n.log.Error("disk is full; stopping this coordinator", "free_mib", s.Free>>20, "size_mib", s.Size>>20,
				"hint", "free 256 MiB, of which murderctl node free-ballast provides 64, then start it again")
			n.cfg.hooks.exit(outcome.ExitStore, fmt.Sprintf("%s free on the disk of %s; stopping this coordinator to avoid a partial write", s, n.cfg.DataDir))
			return
		case s.Less(storage.RoomToYield) && n.leading.Load() != nil && time.Since(yielded) > yieldInterval:
			yielded = time.Now()
			n.log.Warn("disk is nearly full; transferring leadership", "free_mib", s.Free>>20)
			ctx, cancel := context.WithTimeout(n.ctx, yieldInterval)
			if err := n.transferTo(ctx, ""); err != nil {
				n.log.Warn("leadership transfer failed", "err", err)
			}
			cancel()
		}
		select {
		case <-t.C:
		case <-n.ctx.Done():
			return
		}
	}
}
