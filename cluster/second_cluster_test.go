package cluster

import (
	"context"
	"slices"
	"testing"
	"time"

	"murder/cluster/admin"
	"murder/cluster/peer/identity"
	"murder/cluster/peer/transport"
	"murder/internal/mbox"
)

func TestSecondClusterStopsWrites(t *testing.T) {
	t.Parallel()
	r, ctx := startRig(t, 3, 0), testContext(t)
	for _, id := range []string{"c1", "c2", "c3"} {
		r.kill(id)
	}
	cfg := r.cfgs["c1"]
	cfg.DataDir = t.TempDir()
	if _, err := r.open(cfg).Init(ctx, admin.InitRequest{}); err != nil {
		t.Fatal(err)
	}
	r.kill("c1")
	c1 := r.open(cfg)
	f1, token := r.mustJoin(r.config("f1", identity.Frontend), r.token(identity.Frontend)), r.token(identity.Frontend)
	write(t, f1, activate("user.a"))

	r.open(r.cfgs["c2"])
	r.eventually("doctor reports it", func() bool {
		return slices.ContainsFunc(f1.Findings(ctx), func(f admin.Finding) bool { return f.Kind == admin.KindSecondCluster })
	})
	wantBlocked(t, c1)
	wantBlocked(t, f1)
	wantRefusal(t, "a join", r.openTwin(r.config("f2", identity.Frontend)).Join(ctx, token), "A second cluster")

	// Neither silence, a restart nor time lifts the claim.
	r.kill("c2")
	r.kill("c1")
	c1 = r.open(cfg)
	r.jump("c1", probation)
	reviewProbation(c1, c1.engine.Load())
	_, err := c1.Init(ctx, admin.InitRequest{})
	wantRefusal(t, "a repeated init", err, "A second cluster")

	if _, err := c1.Init(ctx, admin.InitRequest{Force: true}); err != nil {
		t.Fatal(err)
	}
	write(t, f1, activate("user.b"))
}

func wantBlocked(t *testing.T, n *Node) {
	t.Helper()
	briefly := func() context.Context {
		ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
		t.Cleanup(cancel)
		return ctx
	}

	if _, err := n.Write(briefly(), []mbox.Write{activate("user.b")}); err == nil {
		t.Errorf("%s accepted a write", n.cfg.NodeID)
	}
	if _, err := n.Barrier(briefly()); err == nil {
		t.Errorf("%s would call a recipient unknown", n.cfg.NodeID)
	}
}

func TestEstablishedClusterCannotBeClaimed(t *testing.T) {
	t.Parallel()
	for voters, left := range map[int]time.Duration{1: -time.Hour, 3: time.Hour} {
		c1 := startRig(t, voters, 0).nodes["c1"]
		e := c1.engine.Load()
		e.standing.Store(&standing{probationEnds: c1.now().Add(left)})
		c1.port.Foreign.Store(&transport.Contact{Host: "192.0.2.1", At: time.Now()})

		reviewProbation(c1, e)
		if got := *e.standing.Load(); got != (standing{}) {
			t.Errorf("%d voters, %s left: not established: %+v", voters, left, got)
		}
	}
}
