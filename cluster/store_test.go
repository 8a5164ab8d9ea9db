package cluster

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"murder/cluster/admin"
	"murder/cluster/consensus/storage"
	"murder/cluster/peer/identity"
)

func TestDatabaseCutShort(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	n := r.open(r.config("c1", identity.Coordinator))
	if _, err := n.Init(testContext(t), admin.InitRequest{Force: true}); err != nil {
		t.Fatal(err)
	}
	write(t, n, activate("user.a"))
	r.kill("c1")
	cfg := r.cfgs["c1"]
	path := filepath.Join(cfg.DataDir, storage.RaftDir, "raft.db")
	if err := os.Truncate(path, 2*int64(os.Getpagesize())); err != nil {
		t.Fatal(err)
	}
	if _, err := Open(cfg); err == nil || !strings.Contains(err.Error(), "truncated") {
		t.Errorf("got %v", err)
	}
	if err := os.WriteFile(path, make([]byte, 1<<16), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := Open(cfg); err == nil || !strings.Contains(err.Error(), "no valid header") {
		t.Errorf("got %v", err)
	}
}

// A restarted node can pass a barrier before it has noticed that its map is complete.
func TestBackupJustAfterStart(t *testing.T) {
	t.Parallel()
	n := startRig(t, 1, 1).nodes["f1"]
	n.synced.Store(false)
	if err := n.Backup(testContext(t), io.Discard); err != nil {
		t.Error(err)
	}
}

// Backups that nobody reads keep no snapshot from being sent.
func TestStalledBackups(t *testing.T) {
	t.Parallel()
	r := startRig(t, 1, 0)
	n := r.nodes["c1"]
	write(t, n, activate("user.a"))
	var stalled sync.WaitGroup
	ends := make([]*io.PipeReader, 0, maxBackups)
	defer func() {
		for _, p := range ends {
			p.Close()
		}
		stalled.Wait()
	}()
	for range maxBackups {
		p, w := io.Pipe()
		ends = append(ends, p)
		stalled.Go(func() { w.CloseWithError(n.Backup(context.Background(), w)) })
		if _, err := p.Read(make([]byte, 1)); err != nil {
			t.Fatal(err)
		}
	}
	snapshots := n.engine.Load().stores.Snapshots
	list, err := snapshots.List()
	if err != nil || len(list) == 0 {
		t.Fatal(list, err)
	}
	opened := make(chan error, 1)
	go func() {
		_, s, err := snapshots.Open(list[0].ID)
		if err == nil {
			s.Close()
		}
		opened <- err
	}()
	select {
	case err := <-opened:
		if err != nil {
			t.Error(err)
		}
	case <-time.After(10 * time.Second):
		t.Error("no snapshot can be sent")
	}
	// One more waits for its turn as long as it likes to.
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := n.Backup(ctx, io.Discard); !errors.Is(err, context.Canceled) {
		t.Errorf("got %v", err)
	}
}
