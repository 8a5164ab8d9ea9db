package cluster

import (
	"testing"

	"murder/fsm"
)

// Undrain works on a node whose map lacks the latest change of its own record.
func TestUndrainWithStaleRecord(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.configure = stableLeader
	r.grow(1, 1)
	ctx, l, f := testContext(t), r.waitLeader(), r.nodes["f1"]
	if err := l.Drain(ctx, "f1"); err != nil {
		t.Fatal(err)
	}
	r.eventually("drained", func() bool { rec, _ := f.State().Node("f1"); return rec.State == fsm.NodeDraining })
	r.forbid("c1", "f1")
	if err := l.propose(ctx, fsm.SetNodeAttribute{ID: "f1", Key: "k", Value: "v"}); err != nil {
		t.Fatal(err)
	}
	r.eventually("it reaches the leader again", func() bool { _, err := f.readIndex(ctx); return err == nil })
	if err := f.standDownOrBack(ctx, "undrain"); err != nil {
		t.Fatal(err)
	}
	if rec, _ := l.State().Node("f1"); rec.State != fsm.NodeActive || rec.Attributes["k"] != "v" {
		t.Errorf("%+v", rec)
	}
}
