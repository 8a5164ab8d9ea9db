package cluster

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"murder/cluster/admin"
	"murder/cluster/peer/identity"
	"murder/test/kit/loopback"
)

const bootSecret = "sixteen octets and more"

// alike returns configurations of coordinators and frontends that are all the same but for the name and address.
func (r *rig) alike(coordinators, frontends int) map[string]Config {
	r.t.Helper()
	at, err := loopback.Claim()
	if errors.Is(err, loopback.ErrOneAddress) {
		r.t.Skip(err)
	}
	if err != nil {
		r.t.Fatal(err)
	}
	r.t.Cleanup(func() { at.Release() })
	b := Bootstrap{Expect: coordinators, Secret: []byte(bootSecret)}
	cfgs := map[string]Config{}
	add := func(id string, role identity.Role, host int) {
		c := r.config(id, role)
		c.Listen = fmt.Sprintf("%s:7401", at.Host(host))
		cfgs[id] = c
	}
	for i := range coordinators {
		id := fmt.Sprint("c", i+1)
		add(id, identity.Coordinator, i+1)
		b.Peers = append(b.Peers, cfgs[id].Listen)
	}
	for i := range frontends {
		add(fmt.Sprint("f", i+1), identity.Frontend, 20+i)
	}
	for id, c := range cfgs {
		c.Bootstrap = b
		cfgs[id] = c
	}
	return cfgs
}

func (r *rig) members() int {
	n := 0
	for _, node := range r.nodes {
		if node.engine.Load() != nil {
			n++
		}
	}
	return n
}

// Nodes that are started alike, in any order, make one cluster. The same configuration does for a restart,
// and for a node that has lost its disk.
func TestBootstrap(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	cfgs := r.alike(3, 1)
	for _, id := range []string{"f1", "c3", "c2"} {
		r.open(cfgs[id])
	}
	r.eventually("they say what they wait for", func() bool {
		return strings.Contains(r.nodes["c2"].Status(testContext(t)).Problem, "waiting for "+cfgs["c1"].Listen)
	})
	if r.members() > 0 {
		t.Fatal("a cluster was begun while one could not be asked")
	}
	r.open(cfgs["c1"])
	r.eventually("all are members", func() bool { return r.members() == 4 })
	r.waitVoters(3)
	if id := r.nodes["c1"].engine.Load().identity.ClusterID; r.nodes["c3"].engine.Load().identity.ClusterID != id {
		t.Error("two clusters")
	}
	write(t, r.nodes["f1"], activate("user.a"))

	r.kill("c1")
	r.open(r.cfgs["c1"]) // has a membership: nothing is begun
	r.kill("c2")
	lost := r.cfgs["c2"]
	if err := os.RemoveAll(lost.DataDir); err != nil {
		t.Fatal(err)
	}
	c2 := r.open(lost)
	r.eventually("it is taken in again", func() bool { return c2.engine.Load() != nil && c2.Synced() })
	r.waitVoters(3)
	mustHave(t, c2, "user.a")
	r.equalDigests()
}

// One that has lost its disk does not begin a cluster of its own while the others are away, even if its id
// is the smallest.
func TestBootstrapWaitsForAll(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	cfgs := r.alike(3, 0)
	for _, c := range cfgs {
		r.open(c)
	}
	r.eventually("all are members", func() bool { return r.members() == 3 })
	r.waitVoters(3)
	for _, id := range []string{"c1", "c2", "c3"} {
		r.kill(id)
	}
	if err := os.RemoveAll(cfgs["c1"].DataDir); err != nil {
		t.Fatal(err)
	}
	c1 := r.open(r.cfgs["c1"])
	c2 := r.open(r.cfgs["c2"]) // a member, but there is no majority that could take anybody in
	r.eventually("it says why it waits", func() bool {
		return strings.Contains(c1.Status(testContext(t)).Problem, "node c2 already has a cluster, but no leader")
	})
	if c1.engine.Load() != nil {
		t.Fatal("it began anew")
	}
	r.open(r.cfgs["c3"])
	r.eventually("it is taken in", func() bool { return c1.engine.Load() != nil && c1.Synced() })
	if a, b := c1.engine.Load().identity.ClusterID, c2.engine.Load().identity.ClusterID; a != b {
		t.Errorf("clusters %s and %s", a, b)
	}
}

// All coordinators come back without their data. A frontend still knows of the cluster, so none begins another by itself.
func TestBootstrapOnce(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	cfgs := r.alike(3, 1)
	for _, c := range cfgs {
		r.open(c)
	}
	r.eventually("all are members", func() bool { return r.members() == 4 })
	write(t, r.nodes["f1"], activate("user.a"))
	coordinators := []string{"c1", "c2", "c3"}
	for _, id := range coordinators {
		r.kill(id)
		if err := os.RemoveAll(r.cfgs[id].DataDir); err != nil {
			t.Fatal(err)
		}
	}
	for _, id := range coordinators {
		r.open(r.cfgs[id])
	}
	for _, id := range coordinators {
		r.eventually(id+" says why it waits", func() bool {
			return strings.Contains(r.nodes[id].Status(testContext(t)).Problem, "node f1 is a member of cluster ")
		})
	}
	if r.members() != 1 {
		t.Fatal("a new and empty cluster was begun")
	}
	if _, err := r.nodes["c2"].Init(testContext(t), admin.InitRequest{}); err != nil { // as the operator is told
		t.Fatal(err)
	}
	r.eventually("the others join", func() bool { return r.members() == 4 })
}

func TestBootstrapRefusals(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	cfgs := r.alike(3, 1)
	peers := cfgs["c1"].Bootstrap.Peers
	for _, c := range []struct {
		change func(*Bootstrap)
		want   string
	}{
		{func(b *Bootstrap) { b.Expect = 2 }, "lists 3 coordinators"},
		{func(b *Bootstrap) { b.Peers = []string{"a:1", "b:1", "c:1"} }, "does not list this coordinator's own address"},
		{func(b *Bootstrap) { b.Secret = []byte("short") }, "too few"},
	} {
		cfg := cfgs["c1"]
		cfg.Bootstrap.Peers = slices.Clone(peers)
		c.change(&cfg.Bootstrap)
		if n, err := Open(cfg); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("want %q, got %v", c.want, err)
			if n != nil {
				n.kill()
			}
		}
	}
}

// A node that does not know the secret learns nothing and gets nothing.
func TestBootstrapSecret(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	cfgs := r.alike(1, 2)
	c1 := r.open(cfgs["c1"])
	r.eventually("one alone begins", func() bool { return c1.Synced() })
	stranger := cfgs["f1"]
	stranger.Bootstrap.Secret = []byte("some other secret of theirs")
	f1 := r.open(stranger)
	r.eventually("the stranger hears why", func() bool {
		return strings.Contains(f1.boot.Waiting(), "same bootstrap secret?")
	})
	f2 := r.open(cfgs["f2"])
	r.eventually("the one that knows it joins", f2.Synced)
	if f1.engine.Load() != nil {
		t.Error("the stranger is a member")
	}
}
