package cluster

import (
	"slices"
	"strings"
	"testing"

	"murder/cluster/admin"
)

// The procedure of docs/runbooks/recovery.md for a change of all addresses, without any pause.
func TestAllAddressesChange(t *testing.T) {
	t.Parallel()
	r, elsewhere := newRig(t), newRig(t).listen
	r.configure = func(cfg *Config) { cfg.GossipListen = r.listen }
	r.grow(3, 0)
	r.configure = nil
	ctx, ids := testContext(t), []string{"c1", "c2", "c3"}
	allHeard := func() bool {
		return !slices.ContainsFunc(ids, func(id string) bool { g := r.nodes[id].gossip.Load(); return g == nil || g.Heard() < len(ids) })
	}
	r.eventually("all gossip", allHeard)
	old := r.cfgs["c1"]
	old.GossipListen = r.nodes["c1"].gossip.Load().Address
	move := func(id string) {
		cfg := r.cfgs[id]
		cfg.Listen, cfg.GossipListen = elsewhere, elsewhere
		r.open(cfg)
	}
	for _, id := range ids {
		r.kill(id)
	}
	for _, id := range ids {
		move(id)
	}
	if list := r.nodes["c1"].Findings(ctx); !slices.ContainsFunc(list, func(f admin.Finding) bool {
		return f.Kind == "quorum" && strings.Contains(f.Next, old.Listen) && strings.Contains(f.Next, "docs/runbooks/recovery.md")
	}) {
		t.Errorf("doctor does not point to the procedure: %+v", list)
	}

	r.kill("c1")
	c1 := r.open(old)
	r.eventually("c1 shows a leader and all nodes", func() bool { _, ok := c1.Leader(); return ok && c1.gossip.Load().Heard() == len(ids) })
	if err := c1.Shutdown(ctx); err != nil {
		t.Fatal(err)
	}
	move("c1")
	r.eventually("all have registered their new addresses", func() bool {
		return !slices.ContainsFunc(ids, func(id string) bool {
			rec, _ := r.nodes[id].State().Node(id)
			return rec.Address != r.nodes[id].Address()
		})
	})
	write(t, r.nodes["c1"], activate("user.after"))
}
