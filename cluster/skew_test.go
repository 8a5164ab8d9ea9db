package cluster

import (
	"strings"
	"testing"

	"murder/cluster/peer/outcome"
	"murder/cluster/peer/transport"
)

// Nodes that speak different versions of the frames speak the lower one to each other, and all works.
func TestWireSkew(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	speaks := map[string]int{"c1": transport.WireVersion, "c2": transport.WireVersion + 1, "c3": transport.WireVersion + 2, "f1": transport.WireVersion + 1}
	r.configure = func(c *Config) { c.hooks.wire = speaks[c.NodeID] }
	r.grow(3, 1)
	ctx := testContext(t)
	for from, n := range r.nodes {
		for to, peer := range r.nodes {
			if from == to {
				continue
			}
			l, err := n.links.Get(ctx, to, peer.Address())
			if err != nil {
				t.Fatal(err)
			}
			if want := min(speaks[from], speaks[to]); l.Version() != want {
				t.Errorf("%s to %s: version %d, want %d", from, to, l.Version(), want)
			}
		}
		write(t, n, activate("user."+from))
		if _, err := n.Barrier(ctx); err != nil {
			t.Error(err)
		}
	}
	r.moveLead()
	r.equalDigests()
}

// A request that a node does not know is refused in words, and the link goes on; what nobody waits for is passed
// over.
func TestUnknownFrame(t *testing.T) {
	t.Parallel()
	r := startRig(t, 1, 1)
	ctx := testContext(t)
	l, err := r.nodes["f1"].links.Get(ctx, "c1", r.nodes["c1"].Address())
	if err != nil {
		t.Fatal(err)
	}
	if err := l.Send(200, 0, nil); err != nil {
		t.Fatal(err)
	}
	_, err = l.RoundTrip(ctx, 201, func(dst []byte) []byte { return append(dst, "what is to come"...) })
	if outcome.ClassOf(err) != outcome.ClassUnsupported || !strings.Contains(err.Error(), "does not support requests of kind 201: upgrade it") {
		t.Errorf("got %v", err)
	}
	if err := l.Call(ctx, "status", struct{}{}, nil); err != nil || !l.Alive() {
		t.Errorf("the link was cut: %v", err)
	}
}

// A node that is too old to be spoken to is refused with what to do.
func TestWireTooOld(t *testing.T) {
	t.Parallel()
	r := startRig(t, 1, 1)
	r.kill("f1")
	r.configure = func(c *Config) { c.hooks.wire = transport.WireVersion - 2 }
	r.open(r.cfgs["f1"])
	r.nodes["c1"].links.Drop("f1") // the old link may not have been found broken yet
	_, err := r.nodes["c1"].links.Get(testContext(t), "f1", r.nodes["f1"].Address())
	if outcome.ClassOf(err) != outcome.ClassUnsupported || !strings.Contains(err.Error(), "upgrade one release at a time") {
		t.Errorf("got %v", err)
	}
}
