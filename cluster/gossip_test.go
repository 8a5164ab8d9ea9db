package cluster

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/memberlist"

	"murder/cluster/peer/gossip"
	"murder/cluster/peer/identity"
)

func TestGossip(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.configure = func(cfg *Config) { cfg.GossipListen = r.listen }
	r.grow(1, 2)
	all := func(want string) func() bool {
		return func() bool {
			for _, n := range r.nodes {
				for _, m := range n.Status(testContext(t)).Nodes {
					if _, up := r.nodes[m.ID]; m.Gossip != want && up || !up && m.Gossip == "alive" {
						return false
					}
				}
			}
			return true
		}
	}
	r.eventually("everybody is seen alive", all("alive"))
	info, err := os.Stat(filepath.Join(r.cfgs["f1"].DataDir, gossip.KeyFile))
	if err != nil || info.Mode().Perm() != 0o600 {
		t.Error(info, err)
	}
	if err := r.nodes["f2"].Shutdown(testContext(t)); err != nil {
		t.Fatal(err)
	}
	delete(r.nodes, "f2")
	r.eventually("the one that left is seen gone", all("alive"))
}

// deafen gives a node's gossip a key of its own: it neither understands the others nor is understood.
func deafen(t *testing.T, ring *memberlist.Keyring) {
	t.Helper()
	old, own := ring.GetPrimaryKey(), gossip.NewKey()
	if err := errors.Join(ring.AddKey(own), ring.UseKey(own), ring.RemoveKey(old)); err != nil {
		t.Fatal(err)
	}
}

// All gossip is cut. Every node sees the others as gone in the gauge and in a column of the status, and
// that is all: the same node leads in the same term, everybody writes and reads, nodes join, change their
// places and go.
func TestGossipCut(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	var tuned sync.Map // by node
	r.configure = func(cfg *Config) {
		cfg.GossipListen, cfg.Timing = r.listen, stableTiming // the leader stays, also on a busy machine
		cfg.hooks.gossip = func(c *memberlist.Config) {       // by default it takes half a minute to believe in a death
			c.ProbeInterval, c.ProbeTimeout, c.SuspicionMult = 300*time.Millisecond, 100*time.Millisecond, 2
			tuned.Store(c.Name, c)
		}
	}
	r.grow(3, 1)
	ctx := testContext(t)
	seen := func(want int) func() bool {
		return func() bool {
			for _, n := range r.nodes {
				if g := n.gossip.Load(); g == nil || g.Heard() != want {
					return false
				}
			}
			return true
		}
	}
	r.eventually("everybody is seen alive", seen(4))
	l := r.waitLeader()
	term := l.engine.Load().raft.CurrentTerm()
	for _, c := range tuned.Range {
		deafen(t, c.(*memberlist.Config).Keyring)
	}
	r.eventually("nobody is seen", seen(1))
	for id, n := range r.nodes {
		write(t, n, activate("user.deaf-"+id))
		if _, err := n.Barrier(ctx); err != nil {
			t.Error(err)
		}
		if s := n.Status(ctx); s.Problem != "" || s.VotersUp != 3 || s.Leader != l.cfg.NodeID {
			t.Errorf("%s: %+v", id, s)
		}
		if h := n.Healthy(ctx); !h.OK {
			t.Errorf("%s: %+v", id, h)
		}
	}
	if now := r.waitLeader(); now != l || now.engine.Load().raft.CurrentTerm() != term {
		t.Errorf("%s leads in term %d, before it was %s in %d", now.cfg.NodeID, now.engine.Load().raft.CurrentTerm(), l.cfg.NodeID, term)
	}
	f2 := r.open(r.config("f2", identity.Frontend))
	if err := f2.Join(ctx, r.token(identity.Frontend)); err != nil {
		t.Fatal(err)
	}
	if err := l.Transfer(ctx, ""); err != nil {
		t.Fatal(err)
	}
	r.kill("f1")
	if err := r.nodes["c1"].Remove(ctx, "f1"); err != nil {
		t.Fatal(err)
	}
	write(t, f2, activate("user.f2"))
	r.equalDigests()
}

// All coordinators come back at other addresses, and none knows where another is. Each remembers where the frontend
// gossips, which has stayed.
func TestEverybodyMoved(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.configure = func(cfg *Config) { cfg.GossipListen = r.listen }
	r.grow(3, 1)
	coordinators := []string{"c1", "c2", "c3"}
	r.eventually("everybody remembers the frontend", func() bool {
		for _, id := range coordinators {
			data, err := os.ReadFile(filepath.Join(r.cfgs[id].DataDir, "gossip-peers"))
			if err != nil || !strings.Contains(string(data), `"f1"`) {
				return false
			}
		}
		return true
	})
	write(t, r.waitLeader(), activate("user.before"))
	var wg sync.WaitGroup
	for _, id := range coordinators {
		n := r.nodes[id]
		delete(r.nodes, id)
		wg.Go(func() { n.Shutdown(testContext(t)) })
	}
	wg.Wait()
	for _, id := range coordinators {
		cfg := r.cfgs[id]
		cfg.Listen = r.listen
		r.open(cfg)
	}
	l := r.waitLeader()
	write(t, l, activate("user.after"))
	r.eventually("the map has the new addresses", func() bool {
		for _, id := range coordinators {
			if rec, _ := l.State().Node(id); rec.Address != r.nodes[id].Address() {
				return false
			}
		}
		return true
	})
	r.equalDigests()
}
