package replica

import (
	"context"
	"slices"
	"time"
)

// saveShare limits the time spent on writing a very large map: the pause is at least this many times the last write.
const saveShare = 10

// saveCheckEvery is how soon a change of the users' locks is saved. An old map only delays mail, but old locks admit users.
const saveCheckEvery = time.Second

// Saver writes the map to disk whenever it has changed, at most once per interval unless locks or revocations have changed. A node that
// restarts while no leader is reachable serves its last snapshot, and raft takes snapshots by the number of entries,
// however long those take to come.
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
	var urgent bool // locks have changed since the last snapshot
	last, seenAt, seen := time.Now(), s.Replica.changedAt(), slices.Collect(s.Replica.View().UserLocks)
	seenRevocation := s.Replica.View().LastRevocation()
	for {
		select {
		case <-time.After(max(min(s.Interval(), saveCheckEvery), saveShare*took)):
		case <-ctx.Done():
			return
		}
		begun := time.Now()
		if at := s.Replica.changedAt(); at != seenAt {
			locks, revocation := slices.Collect(s.Replica.View().UserLocks), s.Replica.View().LastRevocation()
			urgent = urgent || !slices.Equal(locks, seen) || revocation != seenRevocation
			seenAt, seen, seenRevocation = at, locks, revocation
		}
		if (urgent || begun.Sub(last) >= s.Interval()) && s.Allowed() {
			s.saveIfChanged(ctx)
			last, urgent = time.Now(), false // after a failure too: the next try comes with the interval
		}
		took = time.Since(begun)
	}
}

func (s Saver) saveIfChanged(ctx context.Context) {
	if s.Replica.changedAt() > s.Saved() {
		if err := s.Save(); err != nil && ctx.Err() == nil {
			s.Replica.log.Warn("snapshot failed", "err", err)
		}
	}
}

// changedAt is the index of the last entry that changed something.
func (r *Replica) changedAt() uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.settled
}
