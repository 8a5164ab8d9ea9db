package cluster

import (
	"context"
	"errors"
	"net"
	"os"
	"slices"
	"strings"
	"testing"

	"murder/cluster/admin"
	"murder/cluster/peer/identity"
	"murder/cluster/peer/outcome"
	"murder/fsm"
	"murder/internal/network"
)

// copyOf stops a node, copies its data directory and starts the node again. It returns the configuration for the copy.
func (r *rig) copyOf(id string) Config {
	r.t.Helper()
	r.eventually("it knows the coordinators", func() bool {
		saved, err := identity.Read(r.cfgs[id].DataDir)
		return err == nil && len(saved.Peers) > 0 && (saved.Role != identity.Coordinator || slices.Contains(saved.Peers, r.cfgs[id].Listen))
	})
	if err := r.nodes[id].Shutdown(testContext(r.t)); err != nil {
		r.t.Fatal(err)
	}
	cfg := r.cfgs[id]
	cfg.DataDir, cfg.Listen = r.t.TempDir(), "127.0.0.1:0"
	if err := os.CopyFS(cfg.DataDir, os.DirFS(r.cfgs[id].DataDir)); err != nil {
		r.t.Fatal(err)
	}
	write(r.t, r.open(r.cfgs[id]), activate("user.after-the-copy"))
	return cfg
}

func wantCloneRefused(t *testing.T, cfg Config, original string) {
	t.Helper()
	n, err := Open(cfg)
	if err == nil {
		n.kill()
		t.Fatalf("the copy of %s started", cfg.NodeID)
	}
	var coded interface{ ExitCode() int }
	if !strings.Contains(err.Error(), "in use by a live node at "+original) || !errors.As(err, &coded) || coded.ExitCode() != outcome.ExitCorrupt {
		t.Errorf("the copy of %s: %v", cfg.NodeID, err)
	}
}

// wantInPlace checks that a node has kept its address, and that doctor names it together with the copy's.
func (r *rig) wantInPlace(id, copyAddress string) {
	r.t.Helper()
	n := r.nodes[id]
	write(r.t, n, activate("user.still-"+id))
	if rec, _ := n.State().Node(id); rec.Address != n.Address() {
		r.t.Errorf("%s runs at %s and is registered at %s", id, n.Address(), rec.Address)
	}
	r.eventually("doctor names both addresses", func() bool {
		return slices.ContainsFunc(r.waitLeader().Findings(testContext(r.t)), func(f admin.Finding) bool {
			return f.Subject == id && strings.Contains(f.Detail, n.Address()) && strings.Contains(f.Detail, copyAddress)
		})
	})
}

func TestCloneIsRefused(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.configure = stableLeader // only a leader refuses the copy of a learner
	r.grow(3, 1)
	if err := r.open(r.config("a1", identity.Agent)).Join(testContext(t), r.token(identity.Agent)); err != nil {
		t.Fatal(err)
	}
	for _, id := range []string{"f1", "a1", "c3"} {
		cfg := r.copyOf(id)
		cfg.Advertise = r.nodes[id].Address() // the configuration was copied too
		if id != "a1" {
			cfg.Advertise = "127.0.0.1:1"
		}
		wantCloneRefused(t, cfg, r.nodes[id].Address())
		r.wantInPlace(id, cfg.Advertise)
	}
	r.equalDigests()
}

// The copy of a single voter needs nobody's vote, and the frontends would follow it.
func TestCloneOfTheLeader(t *testing.T) {
	t.Parallel()
	r := startRig(t, 1, 1)
	cfg := r.copyOf("c1")
	cfg.Advertise = "127.0.0.1:1"
	original := r.nodes["c1"].Address()
	if _, err := Recover(cfg); err == nil || !strings.Contains(err.Error(), "in use by a live node at "+original) {
		t.Errorf("recovering the copy: %v", err)
	}
	wantCloneRefused(t, cfg, original)
	r.wantInPlace("c1", cfg.Advertise)

	r.kill("c1") // a restart of the original is no chance for the copy
	wantCloneRefused(t, cfg, original)

	cfg.Listen, cfg.Advertise = original, "" // the original is lost, and the copy is all that is left
	if _, err := Recover(cfg); err != nil {
		t.Fatal(err)
	}
	r.kill("f1")
	write(t, r.open(cfg), activate("user.recovered"))
}

// A copy that could not reach the cluster when it started stops as soon as it can.
func TestCloneStartedBehindPartition(t *testing.T) {
	t.Parallel()
	r := startRig(t, 3, 0)
	cfg := r.copyOf("c3")
	exits := make(chan string, 1)
	cfg.hooks.exit = func(_ int, reason string) { exits <- reason }
	cfg.Network = &network.Network{DialFunc: func(ctx context.Context, addr string) (net.Conn, error) {
		return r.net.dial(ctx, "copy", addr)
	}}
	r.separate("copy", true, "c1", "c2", "c3")
	n, err := Open(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(n.kill)
	r.waitLeader()
	r.net.heal()
	select {
	case reason := <-exits:
		if !strings.Contains(reason, "in use by a live node at "+r.nodes["c3"].Address()) {
			t.Errorf("the copy stopped with: %s", reason)
		}
	case <-testContext(t).Done():
		t.Fatal("the copy still runs")
	}
	n.kill()
	r.wantInPlace("c3", n.Address())
}

// A copy that runs an older release does not check itself: it just announces its address.
func TestLeaderRefusesAddressOfClone(t *testing.T) {
	t.Parallel()
	r := startRig(t, 1, 1)
	f := r.nodes["f1"]
	rec, _ := f.State().Node("f1")
	rec.Address, rec.Index = "127.0.0.1:1", 0
	wantRefusal(t, "a second address", f.propose(testContext(t), fsm.RegisterNode{Node: rec}), "in use by a live node at "+f.Address())
	r.wantInPlace("f1", rec.Address)
}

// A node that advertises a new name while its old address still leads to it is not its own clone.
func TestNewNameForTheSameNode(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.listen = "127.0.0.1:0" // the only address with a name
	r.grow(1, 1)
	for _, id := range []string{"f1", "c1"} {
		r.kill(id)
		cfg := r.cfgs[id]
		cfg.Advertise = strings.Replace(cfg.Listen, "127.0.0.1", "localhost", 1)
		r.open(cfg)
		r.eventually(id+" is registered under its new name", func() bool {
			rec, _ := r.waitLeader().State().Node(id)
			return rec.Address == cfg.Advertise
		})
	}
}
