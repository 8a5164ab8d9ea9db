package replica

import (
	"context"
	"time"
)

// saveShare limits the time spent on writing a very large map: the pause is at least this many times the last write.
const saveShare = 10

// Saver writes the map to disk whenever it has changed, at most once per interval. A node that restarts while no leader is
// reachable serves its last snapshot, and raft takes snapshots by the number of entries, however long those take to come.
type Saver struct {
	Replica  *Replica
	Interval func() time.Duration
	Saved    func() uint64 // index of the newest snapshot on disk
	Allowed  func() bool
	Save     func() error
}

// Run saves until ctx ends.
func (s Saver) Run(ctx context.Context) {
	var took time.Duration
	for {
		select {
		case <-time.After(max(s.Interval(), saveShare*took)):
		case <-ctx.Done():
			return
		}
		begun := time.Now()
		if s.Allowed() && s.Replica.changedAt() > s.Saved() {
			if err := s.Save(); err != nil && ctx.Err() == nil {
				s.Replica.log.Warn("snapshot failed", "err", err)
			}
		}
		took = time.Since(begun)
	}
}

// changedAt is the index of the last entry that changed something.
func (r *Replica) changedAt() uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.settled
}
