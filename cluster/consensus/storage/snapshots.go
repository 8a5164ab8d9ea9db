package storage

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sync"

	"github.com/hashicorp/raft"
)

const (
	retainSnapshots  = 3
	maxSnapshotReads = 2 // at the same time: a hundred frontends may all ask at once
)

// openSnapshots returns the store of snapshots and the index of the newest good one.
func openSnapshots(d *DataDir, dir string, durable bool) (*raft.FileSnapshotStore, uint64, error) {
	if err := dropUnfinished(filepath.Join(dir, "snapshots"), ""); err != nil {
		return nil, 0, fmt.Errorf("removing incomplete snapshots: %w", err)
	}
	for {
		files, err := raft.NewFileSnapshotStoreWithLogger(dir, retainSnapshots, d.Library)
		if err != nil {
			return nil, 0, fmt.Errorf("opening the snapshots: %w", err)
		}
		index, err := d.checkSnapshots(files)
		var damaged *DamagedError
		if durable || !errors.As(err, &damaged) {
			return files, index, err
		}
		d.Log.Warn("all snapshots are corrupt; this learner fetches the map again", "err", damaged.What)
		if err := d.DropSnapshots(); err != nil {
			return nil, 0, fmt.Errorf("removing corrupt snapshots: %w", err)
		}
	}
}

// snapshotGate bounds how many snapshots are read at the same time, to be sent. Backups have slots of their own
// (Node.backups): their readers may be slow.
type snapshotGate struct {
	raft.SnapshotStore
	dir   string // of the snapshots
	slots chan struct{}

	creating sync.Mutex
	created  int64 // when the last snapshot was created, in Unix milliseconds

	mu      sync.Mutex
	damaged map[string]bool // by id
}

func (g *snapshotGate) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	g.slots <- struct{}{}
	meta, r, err := g.SnapshotStore.Open(id)
	if err != nil {
		<-g.slots
		g.passOver(id)
		return nil, nil, err
	}
	return meta, &gatedReader{ReadCloser: r, slots: g.slots}, nil
}

// SnapshotIndex is the index of the newest readable snapshot, or 0.
func (s *Stores) SnapshotIndex() uint64 {
	if list, err := s.Snapshots.List(); err == nil && len(list) > 0 {
		return list[0].Index
	}
	return 0
}

// Reading is how many are read at the moment.
func (s *Stores) Reading() int {
	return len(s.gate.slots)
}

type gatedReader struct {
	io.ReadCloser
	slots chan struct{}
	once  sync.Once
}

func (r *gatedReader) Close() error {
	r.once.Do(func() { <-r.slots })
	return r.ReadCloser.Close()
}

// checkSnapshots returns the index of the newest snapshot that can be read. Bad ones are passed over,
// as the library does; when none of them is good, a coordinator cannot go on.
func (d *DataDir) checkSnapshots(store raft.SnapshotStore) (index uint64, err error) {
	list, err := store.List()
	if err != nil {
		return 0, fmt.Errorf("listing the snapshots: %w", err)
	}
	var bad error
	for _, s := range list {
		_, r, err := store.Open(s.ID) // compares its checksum
		if err == nil {
			r.Close()
			return s.Index, nil
		}
		bad = err
		d.Log.Error("snapshot is corrupt", "index", s.Index, "err", err, "file", filepath.Join(d.Path, RaftDir, "snapshots", s.ID))
	}
	if bad != nil {
		return 0, d.Damaged("none of the %d snapshots in %s can be read: %v.", len(list), filepath.Join(d.Path, RaftDir, "snapshots"), bad)
	}
	return 0, nil
}

// DropSnapshots lets a learner begin anew: it gets everything from the leader.
func (d *DataDir) DropSnapshots() error {
	return os.RemoveAll(filepath.Join(d.Path, RaftDir, "snapshots"))
}
