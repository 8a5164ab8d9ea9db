package cluster

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"murder/cluster/admin"
	"murder/cluster/peer/identity"
)

// A node whose clock is wrong is named by every node, itself too, until it is right again; of two nobody knows which.
func TestClockThatDiffers(t *testing.T) {
	t.Parallel()
	r := startRig(t, 3, 1)
	found := func(at string) (clocks []admin.Finding) {
		t.Helper()
		all, err := admin.ListFindings.Do(testContext(t), adminClient(t, r.nodes[at]))
		if err != nil {
			t.Fatal(err)
		}
		return slices.DeleteFunc(all, func(f admin.Finding) bool { return f.Kind != "clock" })
	}
	for _, by := range []time.Duration{-time.Hour, time.Hour} {
		r.jump("c2", by)
		for _, at := range []string{"c1", "c2", "f1"} {
			f := found(at)
			if len(f) != 1 || f[0].Subject != "c2" || f[0].Level != admin.LevelProblem || f[0].Next == "" || !strings.Contains(f[0].Detail, "1h0m0s") {
				t.Errorf("by %v, asked at %s: %+v", by, at, f)
			}
		}
		r.jump("c2", -by)
		if f := found("c2"); len(f) != 0 {
			t.Errorf("put right: %+v", f)
		}
	}
	r.jump("c2", time.Hour)
	r.jump("f1", time.Hour)
	if f := found("c1"); len(f) != 1 || f[0].Subject != "" || !strings.Contains(f[0].Detail, "no majority") {
		t.Errorf("two against two: %+v", f)
	}
}

// A leader whose clock is wrong lets nobody in with a token that has ended, and refuses none that is good; those that it makes
// live no longer than others. Who joins gets a certificate that is valid now.
func TestTokensOfWrongClocks(t *testing.T) {
	t.Parallel()
	r := startRig(t, 3, 1)
	lead := r.waitLeader()
	other := r.nodes["c1"]
	if other == lead {
		other = r.nodes["c2"]
	}
	ctx := testContext(t)
	for id, by := range map[string]time.Duration{"f2": -60 * 24 * time.Hour, "f3": 60 * 24 * time.Hour} {
		joins := r.open(r.config(id, identity.Frontend))
		r.jump(lead.cfg.NodeID, by)
		old, err := other.CreateToken(ctx, admin.TokenRequest{Role: "frontend", Lifetime: time.Nanosecond})
		if err != nil {
			t.Fatal(err)
		}
		wantRefusal(t, fmt.Sprint("ended, by ", by), joins.Join(ctx, old.Token), "expired at")
		asked := time.Now()
		made, err := lead.CreateToken(ctx, admin.TokenRequest{Role: "frontend"})
		// The other clocks are read over the network, in whole milliseconds: the estimate errs by less than the call's duration
		// and two roundings.
		if left := time.Until(made.Expires); err != nil || left > time.Hour+time.Since(asked)+2*time.Millisecond || left < time.Hour-time.Minute {
			t.Errorf("by %v: a token lives for %v: %v", by, left, err)
		}
		tok, err := other.CreateToken(ctx, admin.TokenRequest{Role: "frontend"})
		if err != nil {
			t.Fatal(err)
		}
		if err := joins.Join(ctx, tok.Token); err != nil {
			t.Errorf("by %v: %v", by, err)
			continue
		}
		if leaf := joins.engine.Load().keys.Certificate(); time.Now().Before(leaf.NotBefore) || time.Now().After(leaf.NotAfter) {
			t.Errorf("by %v: a certificate from %v to %v", by, leaf.NotBefore, leaf.NotAfter)
		}
		r.jump(lead.cfg.NodeID, -by)
	}
}
