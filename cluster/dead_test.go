package cluster

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"murder/cluster/admin"
	"murder/cluster/consensus/lead"
	"murder/cluster/peer/identity"
	"murder/cluster/peer/transport"
	"murder/fsm"
)

// mortal is a cluster whose nodes are dead soon, if dead ones are removed at all.
func mortal(t *testing.T, cleanup bool, coordinators, learners int) *rig {
	r := newRig(t)
	r.configure = func(c *Config) {
		c.CleanupDeadServers, c.Timing = cleanup, stableTiming // under a new leader the time begins anew
		c.hooks.deadCoordinator, c.hooks.deadLearner = 6*time.Second, 4*time.Second
	}
	r.grow(coordinators, learners)
	return r
}

func (r *rig) registered(id string) bool {
	_, ok := r.waitLeader().State().Node(id)
	return ok
}

// A coordinator that stands by takes the place of a voter that is dead, a dead learner goes, and whoever
// comes back later is told.
func TestDeadServersAreReplaced(t *testing.T) {
	t.Parallel()
	r := mortal(t, true, 3, 1)
	ctx := testContext(t)
	spare := r.open(r.config("c4", identity.Coordinator))
	if err := spare.Join(ctx, r.token(identity.Coordinator)); err != nil {
		t.Fatal(err)
	}
	l := r.waitLeader().cfg.NodeID
	victim := r.followers(l)[0].cfg.NodeID
	if victim == "c4" {
		victim = r.followers(l)[1].cfg.NodeID
	}
	r.kill(victim)
	r.kill("f1")
	r.eventually("the dead voter and the dead learner are gone", func() bool { return !r.registered(victim) && !r.registered("f1") })
	r.waitVoters(3)
	r.awaitAudit("c4 was promoted to voter")
	r.awaitAudit("f1 was removed from the cluster")
	if !slices.ContainsFunc(r.followers(l), func(n *Node) bool { return n == spare }) {
		t.Error("the spare one does not follow")
	}
	write(t, spare, activate("user.a"))
	back := r.open(r.cfgs[victim])
	r.eventually("it is told", func() bool { return back.Status(ctx).Problem != "" && back.refusal.Load() != nil })
	found, err := admin.ListFindings.Do(ctx, adminClient(t, back))
	if err != nil || len(found) != 1 || found[0].Subject != victim { // and nobody is told to remove the others
		t.Errorf("%s finds %+v: %v", victim, found, err)
	}
	r.leaderCounts(3)
}

// awaitAudit waits until a running node has recorded an action.
func (r *rig) awaitAudit(prefix string) {
	r.t.Helper()
	r.eventually("the audit log has: "+prefix, func() bool {
		for _, n := range r.nodes {
			for _, e := range n.host.Recorded() {
				if strings.HasPrefix(e.Subject+" "+e.Text, prefix) {
					return true
				}
			}
		}
		return false
	})
}

// leaderCounts waits until the leader counts so many voters: others may not belong any more.
func (r *rig) leaderCounts(want int) {
	r.t.Helper()
	r.eventually(fmt.Sprintf("%d voters", want), func() bool {
		l := r.leader()
		return l != nil && len(lead.Voters(l.engine.Load().raft)) == want
	})
}

// Without a replacement a dead voter stays, and so does everybody when this is off.
func TestDeadServersStay(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name    string
		cleanup bool
		voters  int           // that shall be
		led     time.Duration // by the leader
		drained bool
	}{
		{"off", false, 3, time.Hour, false},
		{"no replacement", true, 3, time.Hour, false},
		{"drained", true, 1, time.Hour, true},
		{"a new leader counts anew", true, 1, 0, false},
		{"fewer are enough", true, 1, time.Hour, false}, // two of two would be alive: none to spare
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			r := mortal(t, false, 3, 0)
			if r.waitLeader().cfg.NodeID == "c3" {
				if err := r.waitLeader().Transfer(testContext(t), "c1"); err != nil {
					t.Fatal(err)
				}
			}
			l := r.waitLeader()
			r.kill("c3")
			// A leader that has led for long, and has not heard of c3 for long.
			l.cfg.CleanupDeadServers, l.cfg.Voters = c.cleanup, c.voters
			if c.drained {
				rec, _ := l.State().Node("c3")
				rec.State = fsm.NodeDraining
				if err := l.propose(testContext(t), fsm.RegisterNode{Node: rec}); err != nil {
					t.Fatal(err)
				}
			}
			old := l.membersOf(l.engine.Load(), r.waitTerm().Since(time.Now().Add(-c.led)))
			for _, id := range []string{"c1", "c2"} {
				old.Heard(id, transport.Beat{})
			}
			for range 3 {
				old.Round(testContext(t))
			}
			if _, there := l.State().Node("c3"); !there {
				t.Error("c3 was removed")
			}
			if n := len(lead.Voters(l.engine.Load().raft)); n != 3 {
				t.Errorf("%d voters", n)
			}
		})
	}
}
