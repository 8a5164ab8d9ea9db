package cluster

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"murder/cluster/admin"
	"murder/cluster/members/membership"
	"murder/cluster/peer/identity"
	"murder/cluster/peer/outcome"
	"murder/fsm"
)

func (r *rig) mustJoin(cfg Config, token string) *Node {
	r.t.Helper()
	n := r.open(cfg)
	if err := n.Join(testContext(r.t), token); err != nil {
		r.t.Fatal(err)
	}
	return n
}

func (r *rig) mustRemove(id string) {
	r.t.Helper()
	if err := r.waitLeader().Remove(testContext(r.t), id); err != nil {
		r.t.Fatal(err)
	}
}

func (r *rig) awaitRefused(n *Node, phrase string) {
	r.t.Helper()
	r.eventually("refused with: "+phrase, func() bool { return strings.Contains(n.ownStatus().Refused, phrase) })
}

func TestJoinCannotDisplace(t *testing.T) {
	t.Parallel()
	r, ctx := newRig(t), testContext(t)
	r.configure = stableLeader
	r.grow(3, 1)
	token, live := r.token(identity.Frontend), r.nodes["f1"].Address()
	r.kill("c3")

	wantRefusal(t, "a voter's ID", r.openTwin(r.config("c3", identity.Frontend)).Join(ctx, token), "role coordinator")
	cfg := r.config("f2", identity.Frontend)
	cfg.Listen = r.cfgs["c3"].Listen
	wantRefusal(t, "a voter's address", r.openTwin(cfg).Join(ctx, token), "belongs to coordinator c3")
	cfg = r.config("f2", identity.Frontend)
	cfg.Advertise = live
	wantRefusal(t, "a live member's address", r.openTwin(cfg).Join(ctx, token), "live node f1")
	wantRefusal(t, "setting that address", r.nodes["c1"].SetAddress(ctx, "c3", live), "live node f1")
	wantRefusal(t, "moving to that address", r.nodes["c1"].clones.CheckMove(ctx, "c3", live), "live node f1")
	r.leaderCounts(3)
}

func TestFailingChangeBlocksNoOther(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.configure = func(c *Config) { c.AutoFinalize, c.hooks.first = "never", 1 } // at version 1, Raft refuses a duplicate address
	r.grow(1, 0)
	c1 := r.waitLeader()
	duplicate := fsm.Node{ID: "a-first", Role: fsm.RoleFrontend, Address: c1.Address(), MinCluster: minCluster, MaxCluster: maxCluster}
	if err := c1.propose(testContext(t), fsm.RegisterNode{Node: duplicate}); err != nil {
		t.Fatal(err)
	}

	for _, id := range []string{"c2", "c3"} {
		r.mustJoin(r.config(id, identity.Coordinator), r.token(identity.Coordinator))
	}
	r.leaderCounts(3)
	if servers := c1.engine.Load().feed.servers(); len(servers) != 3 {
		t.Errorf("the change did not fail: %v", servers)
	}
}

func TestMoveToStoppedMembersAddress(t *testing.T) {
	t.Parallel()
	r := startRig(t, 1, 2)
	r.kill("f1")
	r.kill("f2")
	cfg := r.cfgs["f2"]
	cfg.Listen = r.cfgs["f1"].Listen
	f2 := r.open(cfg)
	r.eventually("f2 has the map", f2.Synced)
	r.mustJoin(r.config("f3", identity.Frontend), r.token(identity.Frontend))
	write(t, f2, activate("user.a"))
}

func TestUsedTokenAdmitsOnlyItsHost(t *testing.T) {
	t.Parallel()
	r, ctx := startRig(t, 1, 0), testContext(t)
	token, cfg := r.token(identity.Frontend), r.config("f1", identity.Frontend)
	obstacle := filepath.Join(cfg.DataDir, identity.CertFile)
	if err := os.MkdirAll(obstacle, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := r.open(cfg).Join(ctx, token); err == nil || !r.registered("f1") {
		t.Fatalf("the join was not interrupted after the admission: %v", err)
	}
	r.kill("f1")
	other := r.openTwin(r.config("f1", identity.Frontend))
	wantRefusal(t, "another host, during the join", other.Join(ctx, token), "used up")

	if err := os.Remove(obstacle); err != nil {
		t.Fatal(err)
	}
	r.mustJoin(cfg, token)
	r.kill("f1")
	wantRefusal(t, "another host, after the join", other.Join(ctx, token), "used up")
}

func TestReplacedNodeIsUnconfirmed(t *testing.T) {
	t.Parallel()
	r := startRig(t, 1, 1)
	first := r.nodes["f1"].Address()
	r.kill("f1")
	r.mustJoin(r.config("f1", identity.Frontend), r.token(identity.Frontend))

	// A reinstallation at the same address leaves no former node behind.
	r.kill("f1")
	cfg := r.cfgs["f1"]
	cfg.DataDir = t.TempDir()
	r.mustJoin(cfg, r.token(identity.Frontend))
	if got := membership.Unconfirmed(r.nodes["c1"].State()); len(got) != 1 || got[0].Address != first {
		t.Errorf("unconfirmed: %+v, want the node at %s", got, first)
	}
}

func TestRegisteringKeepsAdmission(t *testing.T) {
	t.Parallel()
	r := startRig(t, 1, 1)
	c1 := r.nodes["c1"]
	want := membership.Admission(c1.State(), "f1")
	r.kill("f1")
	r.forbid("c1", "f1") // so its map lacks its own record
	f1 := r.open(r.cfgs["f1"])
	f1.sought.Store(&leaderHint{"c1", c1.Address()})

	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	_ = register(ctx, f1, f1.engine.Load(), false) // only its effect at the leader matters
	if got := membership.Admission(c1.State(), "f1"); got != want {
		t.Errorf("the admission number changed from %d to %d", want, got)
	}
}

func TestRemovedCredentialsStayInvalid(t *testing.T) {
	t.Parallel()
	r, ctx := startRig(t, 1, 0), testContext(t)
	used := r.token(identity.Frontend)
	r.mustJoin(r.config("f1", identity.Frontend), used)
	removed := r.cfgs["f1"]
	r.kill("f1")
	r.mustRemove("f1")
	other := r.openTwin(r.config("f1", identity.Frontend))
	wantRefusal(t, "a removed node's token", other.Join(ctx, used), "used up")

	r.mustJoin(r.config("f1", identity.Frontend), r.token(identity.Frontend))
	replacement := r.cfgs["f1"]
	r.kill("f1")
	wantRefusal(t, "the token, while the replacement is stopped", other.Join(ctx, used), "used up")

	// At the replacement's address, the leader would send it the log.
	removed.Listen, replacement.Listen = replacement.Listen, r.listen
	old := r.open(removed)
	r.awaitRefused(old, "another node has joined as f1")
	f1 := r.open(replacement)
	r.eventually("the replacement has the map", f1.Synced)
	write(t, f1, activate("user.a"))
	if old.Synced() || old.State().Index() > 0 {
		t.Error("the removed node got the map")
	}
}

func TestFrontendSecretAdmitsNoCoordinator(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	cfgs, secret := r.alike(3, 1), []byte("the secret for frontends")
	c1, c2, f1 := cfgs["c1"], cfgs["c2"], cfgs["f1"]
	for _, bad := range [][]byte{c1.Bootstrap.Secret, {}} {
		c1.Bootstrap.FrontendSecret = bad
		if c1.Bootstrap.Check(c1.Role, c1.Listen) == nil {
			t.Errorf("%q is accepted as the secret for frontends", bad)
		}
	}
	c1.Bootstrap.FrontendSecret = secret
	if _, err := r.open(c1).Init(testContext(t), admin.InitRequest{Force: true}); err != nil {
		t.Fatal(err)
	}

	f1.Bootstrap.Secret, f1.Bootstrap.FrontendSecret = nil, secret
	r.eventually("the frontend joins", r.open(f1).Synced)
	c2.Bootstrap.Secret = secret
	n := r.open(c2)
	r.eventually("the coordinator is refused", func() bool { return strings.Contains(n.boot.Waiting(), "same bootstrap secret?") })
	if r.registered("c2") {
		t.Error("c2 has joined")
	}
}

func TestEvictedFrontendsRejoin(t *testing.T) {
	t.Parallel()
	r, ctx := newRig(t), testContext(t)
	r.configure = func(c *Config) { c.CleanupDeadServers, c.hooks.deadLearner = true, 4*time.Second }
	cfgs := r.alike(1, 3)
	c1 := r.open(cfgs["c1"])
	if _, err := c1.Init(ctx, admin.InitRequest{Force: true}); err != nil {
		t.Fatal(err)
	}
	for _, id := range []string{"f1", "f2", "f3"} {
		r.eventually(id+" joins", r.open(cfgs[id]).Synced)
	}

	exited := r.mayEnd("f2")
	if err := r.nodes["f1"].Shutdown(ctx); err != nil {
		t.Fatal(err)
	}
	r.isolate("f2")
	r.kill("f3")
	r.eventually("all are removed", func() bool { return !r.registered("f1") && !r.registered("f2") && !r.registered("f3") })
	wantRefusal(t, "removing f3 permanently", c1.Remove(ctx, "f3"), "not a member")

	r.heal()
	r.eventually("f2 exits", func() bool { return len(exited) > 0 })
	if code := <-exited; code != outcome.ExitStore {
		t.Errorf("exit code %d", code)
	}
	r.kill("f2")
	for _, id := range []string{"f1", "f2"} {
		var restart atomic.Bool // on a busy machine, the check at the start can time out
		cfg := cfgs[id]
		cfg.hooks.exit = func(int, string) { restart.Store(true) }
		n := r.open(cfg)
		r.eventually(id+" joins again", func() bool {
			if restart.Load() {
				r.kill(id)
				restart.Store(false)
				n = r.open(cfg)
			}
			return r.registered(id) && n.Synced()
		})
		write(t, n, activate("user."+id))
	}

	r.awaitRefused(r.open(cfgs["f3"]), "has been removed")
	r.mustRemove("f1")
	if membership.Evicted(c1.State(), "f1") {
		t.Error("f1 would undo an operator's removal")
	}
}

func TestJoinWaitsWhileItAdvances(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		begun := time.Now()
		awaitStall(t.Context(), time.Second, func() joinProgress {
			elapsed := time.Since(begun)
			return joinProgress{stored: int64(min(elapsed, time.Minute)), loading: elapsed > time.Minute && elapsed < 2*time.Minute}
		})
		if got := time.Since(begun); got != 2*time.Minute+time.Second {
			t.Errorf("gave up after %s", got)
		}
	})
}
