package cluster

import (
	"context"
	"io"
	"sync"
	"testing"

	"github.com/hashicorp/raft"

	"murder/cluster/consensus/lead"
)

// Raft takes no snapshot between the commit of a membership change and its application.
func TestBackupDuringMembershipChanges(t *testing.T) {
	t.Parallel()
	r := startRig(t, 1, 1)
	l, f := r.waitLeader(), r.nodes["f1"]
	ctx, stop := context.WithCancel(testContext(t))
	var wg sync.WaitGroup
	defer wg.Wait()
	defer stop()
	wg.Go(func() {
		for ctx.Err() == nil {
			err := lead.Await(ctx, l.engine.Load().raft.AddNonvoter("f1", raft.ServerAddress(f.Address()), 0, 0))
			if err != nil && ctx.Err() == nil {
				t.Errorf("adding f1 again: %v", err)
				return
			}
		}
	})
	for range 40 {
		if err := l.Backup(ctx, io.Discard); err != nil {
			t.Fatal(err)
		}
	}
}
