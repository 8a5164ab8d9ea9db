package cluster

import (
	"os"
	"testing"
	"time"

	"murder/cluster/admin"
	"murder/cluster/peer/identity"
)

// A coordinator with an empty disk serves soon, and votes later: who stops the next one must wait for that.
func TestReadyVoter(t *testing.T) {
	t.Parallel()
	r := startRig(t, 3, 1)
	ctx := testContext(t)
	for _, id := range []string{"c1", "c2"} {
		r.kill(id)
		cfg := r.cfgs[id]
		cfg.PromoteAfter = time.Hour
		r.open(cfg)
		r.waitVoters(3)
	}
	r.kill("c3")
	cfg := r.cfgs["c3"]
	if err := os.RemoveAll(cfg.DataDir); err != nil {
		t.Fatal(err)
	}
	c3 := r.open(cfg)
	ready := func(q admin.ReadyQuery) bool { return c3.Ready(ctx, q).OK }
	if ready(admin.ReadyQuery{Voter: true}) {
		t.Error("ready before it is a member")
	}
	r.waitLeader()
	if err := c3.Join(ctx, r.token(identity.Coordinator)); err != nil {
		t.Fatal(err)
	}
	r.eventually("c3 serves", func() bool { return ready(admin.ReadyQuery{}) })
	if ready(admin.ReadyQuery{Voter: true}) {
		t.Error("c3 does not vote, and says that it does")
	}
	awaits := func() (ids []string) {
		for _, m := range r.nodes["f1"].Status(ctx).Nodes {
			if m.AwaitsVote {
				ids = append(ids, m.ID)
			}
		}
		return ids
	}
	r.eventually("others know", func() bool { ids := awaits(); return len(ids) == 1 && ids[0] == "c3" })

	r.eventually("promoted", func() bool { return r.waitLeader().Promote(ctx, "c3", false) == nil })
	r.eventually("c3 votes", func() bool { return ready(admin.ReadyQuery{Voter: true}) })
	r.eventually("others know", func() bool { return len(awaits()) == 0 })

	// One that an operator has demoted is as it shall be, and so is a frontend.
	r.eventually("demoted", func() bool {
		l := r.waitLeader()
		if l == c3 { // a leader cannot be demoted
			l = r.moveLead()
		}
		return l.Demote(ctx, "c3") == nil
	})
	r.eventually("c3 need not vote", func() bool { return ready(admin.ReadyQuery{Voter: true}) })
	if h := r.nodes["f1"].Ready(ctx, admin.ReadyQuery{Voter: true}); !h.OK {
		t.Errorf("a frontend: %+v", h)
	}
}

// Coordinators become voters two at a time, so one alone need not wait for a second that is not there.
func TestAwaitsVoteTogether(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.configure = func(c *Config) { c.PromoteAfter = time.Hour }
	r.grow(1, 0)
	ctx := testContext(t)
	join := func(id string) *Node {
		n := r.open(r.config(id, identity.Coordinator))
		if err := n.Join(ctx, r.token(identity.Coordinator)); err != nil {
			t.Fatal(err)
		}
		return n
	}
	c2 := join("c2")
	r.eventually("c2 alone is ready", func() bool { return c2.Ready(ctx, admin.ReadyQuery{Voter: true}).OK })
	join("c3")
	r.eventually("with c3 it is to vote", func() bool { return !c2.Ready(ctx, admin.ReadyQuery{Voter: true}).OK })
	r.kill("c3")
	r.eventually("alone again", func() bool { return c2.Ready(ctx, admin.ReadyQuery{Voter: true}).OK })
}

// A coordinator that rejoins at once with an empty disk gets no credit for the time that its predecessor kept up.
func TestRejoinedCoordinatorWaitsForPromotion(t *testing.T) {
	t.Parallel()
	const promoteAfter = 2 * time.Second
	r := newRig(t)
	r.configure = func(c *Config) {
		stableLeader(c) // a new leader would know nothing of the predecessor
		c.PromoteAfter = promoteAfter
	}
	r.grow(3, 0)
	id := r.followers(r.waitLeader().cfg.NodeID)[0].cfg.NodeID
	token := r.token(identity.Coordinator)

	r.kill(id)
	if err := os.RemoveAll(r.cfgs[id].DataDir); err != nil {
		t.Fatal(err)
	}
	began := time.Now()
	n := r.open(r.cfgs[id])
	if err := n.Join(testContext(t), token); err != nil {
		t.Fatal(err)
	}

	r.eventually("it votes", func() bool { return n.Ready(testContext(t), admin.ReadyQuery{Voter: true}).OK })
	if took := time.Since(began); took < promoteAfter {
		t.Errorf("promoted after %s, want at least %s", took, promoteAfter)
	}
}
