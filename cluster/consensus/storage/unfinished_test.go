package storage

import (
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

// What an interrupted or failed snapshot leaves behind goes: at the next start, and at once.
func TestUnfinishedSnapshots(t *testing.T) {
	t.Parallel()
	d := &DataDir{Node: "c1", Path: t.TempDir(), Log: slog.New(slog.DiscardHandler), Library: hclog.NewNullLogger(), NoBallast: true}
	dir := filepath.Join(d.Path, RaftDir, "snapshots")
	if err := os.MkdirAll(filepath.Join(dir, "2-40-1798083673521.tmp"), 0o700); err != nil {
		t.Fatal(err)
	}
	s, err := Open(d, true, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	remain := func(want ...string) {
		t.Helper()
		entries, err := os.ReadDir(dir)
		if err != nil || len(entries) != len(want) {
			t.Fatalf("in %s are %v, not %q: %v", dir, entries, want, err)
		}
		for i, e := range entries {
			if e.Name() != want[i] {
				t.Errorf("%s is there, not %s", e.Name(), want[i])
			}
		}
	}
	remain()

	_, transport := raft.NewInmemTransport("")
	create := func() raft.SnapshotSink {
		t.Helper()
		sink, err := s.Snapshots.Create(raft.SnapshotVersionMax, 50, 2, raft.Configuration{}, 1, transport)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := io.WriteString(sink, "the map"); err != nil {
			t.Fatal(err)
		}
		return sink
	}
	failing := create()
	inTheWay := filepath.Join(dir, failing.ID())
	if err := os.MkdirAll(filepath.Join(inTheWay, "x"), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := failing.Close(); err == nil {
		t.Fatal("it was moved over a directory that is not empty")
	}
	remain(failing.ID())
	if err := os.RemoveAll(inTheWay); err != nil {
		t.Fatal(err)
	}
	good := create()
	if err := good.Close(); err != nil {
		t.Fatal(err)
	}
	remain(good.ID())
}

// In the bubble the clock stands still, as it seems to on fast storage.
func TestSnapshotsInOneMillisecond(t *testing.T) {
	dir := t.TempDir()
	files, err := raft.NewFileSnapshotStoreWithLogger(dir, retainSnapshots, hclog.NewNullLogger())
	if err != nil {
		t.Fatal(err)
	}
	_, transport := raft.NewInmemTransport("")
	synctest.Test(t, func(t *testing.T) {
		gate := &snapshotGate{SnapshotStore: files, dir: filepath.Join(dir, "snapshots")}
		for range retainSnapshots {
			sink, err := gate.Create(raft.SnapshotVersionMax, 50, 2, raft.Configuration{}, 1, transport)
			if err == nil {
				err = sink.Close()
			}
			if err != nil {
				t.Fatal(err)
			}
		}
	})
	if list, err := files.List(); err != nil || len(list) != retainSnapshots {
		t.Errorf("%d snapshots, %v", len(list), err)
	}
}
