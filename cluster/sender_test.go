package cluster

import (
	"fmt"
	"testing"

	"murder/cluster/consensus/commit"
	"murder/fsm"
	"murder/internal/mbox"
	"murder/test/kit/safety"
)

// writeAsBackend activates a name as a Cyrus server that has logged in at the node, which may be an agent.
func (r *rig) writeAsBackend(n *Node, name string) {
	r.t.Helper()
	id, w := n.cfg.NodeID, activate(name)
	if leader := r.waitLeader(); !leader.State().WritesFor(id, "b1") {
		if err := leader.propose(testContext(r.t), fsm.GrantBackend(id, "b1")); err != nil {
			r.t.Fatal(err)
		}
	}

	w.By.ID = id + "-process-1"
	if got := write(r.t, n, w)[0]; got.Outcome != mbox.Done {
		r.t.Fatalf("writing at %s: %v", id, got.Outcome)
	}
}

func TestLearnerCannotPoseAsAnotherNode(t *testing.T) {
	t.Parallel()
	r, ctx := startRig(t, 1, 1), testContext(t)
	leader, learner := r.waitLeader(), r.nodes["f1"]

	// It tries to fill the settings, and to use up the next sequence numbers of the leader.
	next := leader.proposer.LowWater()
	for round := range uint64(8) {
		var envelopes []fsm.Envelope
		for i := range uint64(commit.MaxUnit) {
			envelopes = append(envelopes, fsm.Envelope{Proposer: round % 2, Incarnation: 1, Sequence: next + i,
				Sender:  fsm.Sender{Node: "c1"},
				Command: fsm.SetSetting{Key: fmt.Sprint(fsm.SettingBackend, round, "-", i), Value: "1"}})
		}
		if _, _, err := learner.attempt(ctx, commit.NewUnit("", envelopes...)); err != nil {
			t.Fatal(err)
		}
	}

	if err := leader.Remove(ctx, "f1"); err != nil {
		t.Fatal(err)
	}
	if _, member := leader.State().Node("f1"); member {
		t.Error(safety.Violation + "the frontend is still a member")
	}
}
