package replica

import (
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"murder/cluster/peer/outcome"
	"murder/fsm"
)

// Replica is this node's copy of the map: what raft applies entries to.
//
// Raft calls ApplyBatch, Snapshot and Restore from one goroutine. Everything else reads what they
// publish. The library's own applied index is of no use to readers: it moves before the entry has
// been applied, and some entries never come here.
type Replica struct {
	log  *slog.Logger
	exit func(code int, reason string)
	// Admits says whether this binary can take part in a cluster version.
	Admits func(version uint32) error
	// Whole says whether the copy has ever been as far as the leader's, nil for always. Part of a map would pass for all of it
	// after a restart.
	Whole func() bool
	// Alter changes what is applied, in tests.
	Alter func(data []byte) []byte
	// persisted and restored hear how long a snapshot took to write and to read.
	Persisted, Restored func(time.Duration)

	machine machine      // raft's goroutine only
	logged  atomic.Int64 // octets applied since the last snapshot
	view    atomic.Pointer[fsm.View]
	clock   atomic.Uint64 // lease clock, ms

	mu    sync.Mutex
	index uint64
	// processed is the last entry that came here, with or without commands: at least index.
	processed uint64
	// settled is the last entry with a command that does something: a copy that is as far shows
	// everything up to index.
	settled uint64
	waiters waiterHeap
	moved   chan struct{} // closed and replaced when index moves
	// changes are those of every index above floor, oldest first.
	changes []appliedChange
	octets  int // of changes
	floor   uint64

	// digests of the last entries, for comparing copies at one index.
	digests [digestsKept]indexDigest

	// checks are the same for the last indexes that a leader made a statement on.
	checks []indexDigest

	// disputed is a statement that does not agree with this copy and has not been judged; diverged is the
	// judgement that this copy is wrong. Both change with mu held.
	disputed atomic.Pointer[fsm.Comparison]
	diverged atomic.Bool
	// divergedAt is the index of the copy when it was found wrong, began that of the snapshot that it began with, or
	// was last replaced by. Both are guarded by mu.
	divergedAt, began uint64
}

const (
	digestsKept = 1024
	checksKept  = 16
)

type indexDigest struct {
	index  uint64
	digest fsm.Digest
}

func New(log *slog.Logger, exit func(int, string)) *Replica {
	r := &Replica{Persisted: func(time.Duration) {}, Restored: func(time.Duration) {}, log: log, exit: exit, machine: fsm.New(), moved: make(chan struct{})}
	r.view.Store(r.machine.View())
	return r
}

// View is the copy as it is now.
func (r *Replica) View() *fsm.View { return r.view.Load() }

// Clock is the lease clock: milliseconds for which somebody has led. It stands still while nobody does.
func (r *Replica) Clock() uint64 { return r.clock.Load() }

// Logged is how many octets have been applied since the last snapshot.
func (r *Replica) Logged() int64 { return r.logged.Load() }

// Apply implements raft.FSM.
func (r *Replica) Apply(l *raft.Log) any { return r.ApplyBatch([]*raft.Log{l})[0] }

// ApplyBatch implements raft.BatchingFSM. The response to a command is []fsm.Result.
func (r *Replica) ApplyBatch(logs []*raft.Log) []any {
	responses := make([]any, len(logs))
	var changes []appliedChange
	digests := make([]indexDigest, 0, len(logs))
	applied := false
	var settled uint64
	defer func() { r.process(logs[len(logs)-1].Index) }()
	for i, l := range logs {
		if l.Type != raft.LogCommand {
			continue // a change of the configuration
		}
		data, before := l.Data, r.machine.Compared()
		if r.Alter != nil {
			data = r.Alter(data)
		}
		res, err := r.machine.Apply(l.Index, data)
		if err != nil {
			r.stop(l.Index, err)
			// Only in tests does the process still run. It must not apply anything else.
			select {}
		}
		r.checkVersion(l.Index, r.machine)
		applied = true
		if c := r.machine.Compared(); c != before {
			r.check(c)
		}
		if !res.Idle {
			settled = l.Index
		}
		r.logged.Add(int64(len(l.Data)))
		responses[i] = res.Results
		digests = append(digests, indexDigest{l.Index, r.machine.Digest()})
		changes = slices.Grow(changes, len(res.Changes))
		for _, c := range res.Changes {
			changes = append(changes, appliedChange{l.Index, c})
		}
	}
	if applied {
		r.publish(changes, digests, settled)
	}
	return responses
}

// stop ends the process: an entry that cannot be applied here has been or will be applied elsewhere,
// so going on would make this copy differ.
func (r *Replica) stop(index uint64, err error) {
	var unknown *fsm.UnknownCommandError
	var newer *fsm.SnapshotVersionError
	code, advice := outcome.ExitCorrupt, "empty the data directory and join this node again"
	if errors.As(err, &unknown) || errors.As(err, &newer) {
		code, advice = outcome.ExitVersion, "install a newer version of this program"
	}
	r.log.Error("cannot apply a log entry; stopping this node", "index", index, "err", err, "hint", advice)
	r.exit(code, fmt.Sprintf("entry %d cannot be applied: %v: %s", index, err, advice))
}

// checkVersion ends the process when the cluster has gone where this binary cannot follow.
func (r *Replica) checkVersion(index uint64, m machine) {
	if r.Admits == nil {
		return
	}
	if err := r.Admits(m.ClusterVersion()); err != nil {
		r.log.Error("stopping this node", "index", index, "err", err)
		r.exit(outcome.ExitVersion, err.Error())
		select {}
	}
}

// publish makes what has been applied visible, readers first, waiters after.
func (r *Replica) publish(changes []appliedChange, digests []indexDigest, settled uint64) {
	index := r.machine.Index()
	r.clock.Store(r.machine.Clock())
	r.view.Store(r.machine.View())
	r.mu.Lock()
	defer r.mu.Unlock()
	r.index, r.processed, r.settled = index, max(r.processed, index), max(r.settled, settled)
	for _, d := range digests {
		r.digests[d.index%digestsKept] = d
	}
	r.append(changes)
	r.wake()
}

// DigestAt returns the digest of the copy at an index not long ago, or one that a leader made a statement on.
func (r *Replica) DigestAt(index uint64) (fsm.Digest, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if i := slices.IndexFunc(r.checks, func(d indexDigest) bool { return d.index == index }); i >= 0 {
		return r.checks[i].digest, true
	}
	d := r.digests[index%digestsKept]
	return d.digest, d.index == index
}
