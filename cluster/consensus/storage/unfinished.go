package storage

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/hashicorp/raft"
)

// unfinished ends the name of a snapshot that is being written. The library leaves it there when the process or the disk
// gives up in the middle, and each is as large as the map.
const unfinished = ".tmp"

// dropUnfinished removes the snapshots whose names begin so and that were never finished.
func dropUnfinished(dir, begin string) error {
	entries, err := os.ReadDir(dir)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), begin) && strings.HasSuffix(e.Name(), unfinished) {
			err = errors.Join(err, os.RemoveAll(filepath.Join(dir, e.Name())))
		}
	}
	return err
}

// Create implements raft.SnapshotStore.
func (g *snapshotGate) Create(version raft.SnapshotVersion, index, term uint64, members raft.Configuration, at uint64, t raft.Transport) (raft.SnapshotSink, error) {
	// The library names a snapshot by term, index and millisecond (file_snapshot.go, snapshotName), and cannot finish one whose
	// name exists. Backups of an idle map have the same term and index.
	g.creating.Lock()
	defer g.creating.Unlock()
	if time.Now().UnixMilli() == g.created {
		time.Sleep(time.Millisecond)
	}
	sink, err := g.SnapshotStore.Create(version, index, term, members, at, t)
	g.created = time.Now().UnixMilli()
	if err != nil {
		return nil, errors.Join(err, dropUnfinished(g.dir, fmt.Sprintf("%d-%d-", term, index)))
	}
	return &tidySink{SnapshotSink: sink, dir: g.dir}, nil
}

// tidySink leaves nothing behind when it fails.
type tidySink struct {
	raft.SnapshotSink
	dir string
}

func (s *tidySink) Close() error { return s.tidy(s.SnapshotSink.Close()) }

func (s *tidySink) Cancel() error { return s.tidy(s.SnapshotSink.Cancel()) }

func (s *tidySink) tidy(failed error) error {
	if failed == nil {
		return nil
	}
	return errors.Join(failed, dropUnfinished(s.dir, s.ID()))
}
