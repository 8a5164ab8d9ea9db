package storage

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"
)

const (
	logCache = 1024 // entries

	DatabaseOpenLimit = 5 * time.Second
)

// LogAndStable is what raft-boltdb and raft's in-memory store both are.
type LogAndStable interface {
	raft.LogStore
	raft.StableStore
}

// Stores are what raft keeps its state in.
type Stores struct {
	Log       raft.LogStore
	Stable    raft.StableStore
	Snapshots raft.SnapshotStore
	Files     *raft.FileSnapshotStore // the same, for readers that do not pass its gate
	Close     func() error
	gate      *snapshotGate
	watchdog  *watchdog // nil for learners
}

// Open opens the durable log of a coordinator, or the memory log of a learner: a learner never
// votes, so it may forget its log; it goes on from its last snapshot. applied is how far its copy is.
func Open(d *DataDir, durable bool, applied func() uint64) (*Stores, error) {
	dir := filepath.Join(d.Path, RaftDir)
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, fmt.Errorf("creating the raft directory: %w", err)
	}
	files, snapshot, err := openSnapshots(d, dir, durable)
	if err != nil {
		return nil, err
	}
	gate := &snapshotGate{SnapshotStore: files, dir: filepath.Join(dir, "snapshots"), slots: make(chan struct{}, maxSnapshotReads), damaged: make(map[string]bool)}
	s := &Stores{Files: files, Snapshots: gate, gate: gate}
	if !durable {
		mem := newLearnerLog(applied)
		s.Log, s.Stable, s.Close = mem, mem, func() error { return nil }
		return s, nil
	}
	if err := d.makeRoom(); err != nil {
		return nil, err
	}
	path := d.LogFile()
	if err := d.checkDatabase(path); err != nil {
		return nil, err
	}
	before, _ := os.Stat(path)
	bolt, err := raftboltdb.New(raftboltdb.Options{
		Path: path,
		BoltOptions: &bbolt.Options{
			Timeout:        DatabaseOpenLimit,
			NoFreelistSync: true, // the file never shrinks; writing its free list would slow every commit
			FreelistType:   bbolt.FreelistMapType,
		},
	})
	if errors.Is(err, bbolt.ErrTimeout) {
		return nil, fmt.Errorf("opening the log: another process is using %s: stop it first", path)
	}
	if err != nil {
		return nil, fmt.Errorf("opening the log %s: %w", path, err)
	}
	if before == nil { // or a power cut takes the new file's name away, and the vote in it
		if err := errors.Join(syncDirectory(dir), syncDirectory(d.Path)); err != nil {
			bolt.Close()
			return nil, fmt.Errorf("syncing the log to disk: %w", err)
		}
	}
	if replaced(before, path) {
		bolt.Close()
		return nil, fmt.Errorf("opening the log: %s was replaced while waiting for its lock, probably by murderctl node log compact: start again", path)
	}
	if err := d.checkLog(bolt, snapshot); err != nil {
		bolt.Close()
		return nil, err
	}
	var inner LogAndStable = bolt
	if d.Wrap != nil {
		inner = d.Wrap(bolt)
	}
	s.watchdog = newWatchdog(inner, d.Log, d.Exit)
	s.watchdog.start()
	cache, err := raft.NewLogCache(logCache, s.watchdog)
	if err != nil {
		bolt.Close()
		return nil, err
	}
	s.Log, s.Stable = cache, &voteStore{StableStore: s.watchdog}
	ctx, stopMetrics := context.WithCancel(context.Background())
	go bolt.RunMetrics(ctx, 0)
	s.Close = func() error {
		stopMetrics()
		s.watchdog.stop()
		return bolt.Close()
	}
	return s, nil
}

func syncDirectory(path string) error {
	dir, err := os.Open(path)
	if err != nil {
		return err
	}
	defer dir.Close()
	return dir.Sync()
}

// replaced reports whether a path is of another file than before: who has waited for the lock of the old one must
// not go on with it, for it has no name any more.
func replaced(before os.FileInfo, path string) bool {
	after, err := os.Stat(path)
	return before != nil && (err != nil || !os.SameFile(before, after))
}
