package cluster

import (
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"murder/cluster/admin"
	"murder/cluster/peer/transport"
)

// laterTerm makes f1's responses report a much later term, once it is switched on.
type laterTerm struct {
	raftTransport
	on   *atomic.Bool
	sent *atomic.Int32
}

func (l laterTerm) AppendEntries(id raft.ServerID, addr raft.ServerAddress,
	req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	err := l.raftTransport.AppendEntries(id, addr, req, resp)
	if id == "f1" && len(req.Entries) > 0 && l.on.Load() {
		resp.Term, resp.Success = req.Term+100, false
		l.sent.Add(1)
	}
	return err
}

func TestLearnerCannotDeposeTheLeader(t *testing.T) {
	t.Parallel()
	var on atomic.Bool
	var sent atomic.Int32
	r := newRig(t)
	r.configure = func(c *Config) {
		c.hooks.transport = func(inner raftTransport) raftTransport { return laterTerm{inner, &on, &sent} }
	}
	r.grow(1, 1)
	leader := r.waitLeader()
	term := leader.engine.Load().raft.CurrentTerm()

	on.Store(true)
	write(t, leader, activate("user.a"))
	r.eventually("f1 has responded repeatedly", func() bool { return sent.Load() >= 3 })
	if now := leader.engine.Load().raft.CurrentTerm(); now != term {
		t.Errorf("the term has changed from %d to %d", term, now)
	}
}

func TestOneLearnerCannotAnnounceARecovery(t *testing.T) {
	t.Parallel()
	var stopped atomic.Bool
	r := newRig(t)
	r.configure = func(c *Config) {
		if c.NodeID == "c1" {
			c.hooks.exit = func(int, string) { stopped.Store(true) }
		}
	}
	r.grow(1, 2)
	r.equalDigests()
	greet := func(from, to string) {
		links := transport.NewLinkSet(r.nodes[to].port, r.nodes[to].self)
		defer links.Close()
		r.nodes[from].port.Epoch.Store(1)
		if _, err := links.Get(testContext(t), from, r.nodes[from].port.Advertise); err != nil {
			t.Fatal(err)
		}
	}

	greet("f1", "c1")
	greet("f1", "c1")
	greet("f1", "f2")
	if stopped.Load() || r.nodes["f2"].port.Epoch.Load() != 0 {
		t.Fatal("one frontend's epoch was believed")
	}
	greet("f2", "c1")
	if !stopped.Load() {
		t.Error("the leader continues although all learners report a recovery")
	}
}

func TestLearnersAloneCannotSetTheTime(t *testing.T) {
	own := time.Now()
	s := admin.Status{Node: "c1", Nodes: []admin.NodeStatus{
		{ID: "c1", Role: "coordinator", Clock: own, ClockAheadMS: time.Hour.Milliseconds()},
		{ID: "a1", Role: "agent", Clock: own},
		{ID: "f1", Role: "frontend", Clock: own},
	}}
	if got := commonNow(s, own); !got.Equal(own) {
		t.Errorf("the time has moved by %v", got.Sub(own))
	}
}

func TestLearnerAtAFormerCoordinatorsAddress(t *testing.T) {
	t.Parallel()
	r := startRig(t, 1, 1)
	addr := r.nodes["f1"].Address()
	_, err := r.nodes["c1"].links.Get(testContext(t), addr, addr)
	if err == nil || !strings.Contains(err.Error(), "no coordinator") {
		t.Errorf("a frontend was accepted in the search for the leader: %v", err)
	}
}
