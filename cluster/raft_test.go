package cluster

import (
	"testing"
	"time"

	"murder/cluster/consensus/storage"
	"murder/fsm"
)

// A learner's log is in memory: what its snapshot holds does not stay there as well, and it goes on afterwards.
func TestLearnerLogIsTrimmed(t *testing.T) {
	t.Parallel()
	r := startRig(t, 1, 1)
	n, f := r.nodes["c1"], r.nodes["f1"]
	for range 2 * storage.LearnerTrailing {
		if err := n.propose(testContext(t), fsm.Empty{}); err != nil {
			t.Fatal(err)
		}
	}
	r.eventually("the learner has applied them", func() bool { return f.State().Index() >= n.State().Index() })
	write(t, f, activate("user.next")) // applied entries are trimmed when the next one is stored
	e := f.engine.Load()
	if err := e.feed.keep(); err != nil {
		t.Fatal(err)
	}
	first, _ := e.stores.Log.FirstIndex()
	last, _ := e.stores.Log.LastIndex()
	if have := last - first + 1; have > storage.LearnerTrailing+64 { // some may have come since
		t.Errorf("%d entries are kept, from %d to %d", have, first, last)
	}
	write(t, f, activate("user.a"))
	mustHave(t, f, "user.a")
}

func TestTune(t *testing.T) {
	t.Parallel()
	r := startRig(t, 1, 1)
	for id, n := range r.nodes {
		before := n.engine.Load().raft.ReloadableConfig()
		if err := n.Tune(Tuning{TrailingLogs: 5000, SnapshotInterval: time.Hour}); err != nil {
			t.Fatal(err)
		}
		got := n.engine.Load().raft.ReloadableConfig()
		if got.TrailingLogs != 5000 || got.SnapshotInterval != time.Hour || got.SnapshotThreshold != before.SnapshotThreshold || got.HeartbeatTimeout != before.HeartbeatTimeout {
			t.Errorf("%s: %+v", id, got)
		}
	}
	if err := r.nodes["c1"].Tune(Tuning{SnapshotInterval: time.Millisecond}); err == nil {
		t.Error("a snapshot every millisecond")
	}
}
