package replica

import (
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/hashicorp/raft"

	"murder/fsm"
	"murder/internal/mbox"
)

var errPart = errors.New("this copy of the map has never been complete: there is nothing to snapshot yet")

// Snapshot implements raft.FSM: it takes the copy, which costs nothing. A wrong one is not kept: the snapshot
// before and the log since then are better.
func (r *Replica) Snapshot() (raft.FSMSnapshot, error) {
	if err := r.Doubted(); err != nil {
		return nil, err
	}
	if r.Whole != nil && !r.Whole() {
		return nil, errPart
	}
	r.logged.Store(0)
	return &replicaSnapshot{r.machine.Snapshot(), r.Persisted}, nil
}

type replicaSnapshot struct {
	s         *fsm.Snapshot
	persisted func(time.Duration)
}

func (s *replicaSnapshot) Persist(sink raft.SnapshotSink) error {
	begun := time.Now()
	if _, err := s.s.WriteTo(sink); err != nil {
		sink.Cancel()
		return fmt.Errorf("writing snapshot: %w", err)
	}
	err := sink.Close()
	if err == nil {
		s.persisted(time.Since(begun))
	}
	return err
}

func (s *replicaSnapshot) Release() { s.s = nil }

// Restore implements raft.FSM. Readers keep the old copy until the new one is complete, and followers
// of the change feed get the difference.
func (r *Replica) Restore(rc io.ReadCloser) error {
	defer rc.Close()
	begun := time.Now()
	defer func() { r.Restored(time.Since(begun)) }()
	m, err := fsm.ReadSnapshot(rc)
	if err != nil {
		var newer *fsm.SnapshotVersionError
		if errors.As(err, &newer) {
			r.stop(0, err)
		}
		return fmt.Errorf("reading snapshot: %w", err)
	}
	r.checkVersion(m.Index(), m)
	old, index := r.view.Load(), m.Index()
	var changes []appliedChange
	fits := old.Index() > 0
	if fits {
		fsm.Diff(old, m.View(), func(c mbox.Change) bool {
			changes = append(changes, appliedChange{index, c})
			fits = len(changes) <= maxChanges
			return fits
		})
	}
	r.machine = m
	r.clock.Store(m.Clock())
	r.view.Store(m.View())
	r.mu.Lock()
	defer r.mu.Unlock()
	r.index, r.processed, r.settled, r.began = index, max(r.processed, index), index, index
	r.digests[index%digestsKept] = indexDigest{index, m.Digest()}
	r.disputed.Store(nil)
	if r.diverged.Swap(false) {
		r.log.Warn("the diverged copy of the map was replaced with the leader's", "index", index)
	}
	if fits {
		r.append(changes)
	} else {
		r.changes, r.octets, r.floor = nil, 0, index
	}
	r.wake()
	return nil
}
