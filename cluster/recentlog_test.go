package cluster

import (
	"fmt"
	"testing"
	"time"

	"murder/cluster/consensus/storage"
	"murder/internal/mbox"
	"murder/test/kit/safety"
)

// A learner forgets what it has applied, without a snapshot, and follows a new leader all the same.
func TestLearnerForgetsItsLog(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.configure = func(c *Config) { c.SnapshotInterval = time.Hour }
	r.grow(3, 1)
	f := r.nodes["f1"]
	fill := func(from, to int) {
		for i := from; i < to; i++ {
			write(t, f, activate(fmt.Sprint("user.u", i)))
		}
	}
	const entries = 2 * storage.LearnerTrailing
	fill(0, entries)
	log := f.engine.Load().stores.Log
	first, err := log.FirstIndex()
	last, _ := log.LastIndex()
	if err != nil || last < entries || last-first > storage.LearnerTrailing+64 {
		t.Fatalf("the log goes from %d to %d (%v)", first, last, err)
	}
	old := r.waitLeader()
	r.kill(old.cfg.NodeID)
	r.eventually("another leader", func() bool { return r.leader() != nil })
	fill(entries, entries+10)
	if got := f.View().Len(); got != entries+10 {
		t.Errorf(safety.Violation+"%d mailboxes", got)
	}
	// After a gap that is longer than what it keeps the leader's log serves it, and no snapshot.
	r.isolate("f1")
	var ws []mbox.Write
	l := r.waitLeader()
	for i := range 2 * storage.LearnerTrailing {
		ws = append(ws[:0], activate(fmt.Sprint("user.v", i)))
		write(t, l, ws...)
	}
	before := r.net.filledTo("f1")
	r.heal()
	r.eventually("the learner has caught up", func() bool { return f.View().Len() == entries+10+2*storage.LearnerTrailing })
	// One request after the other: where each takes long, few have to be enough.
	if n := r.net.filledTo("f1") - before; n > 6 {
		t.Errorf("%d requests for %d entries", n, 2*storage.LearnerTrailing)
	}
	if list, err := f.engine.Load().stores.Snapshots.List(); err != nil || len(list) > 1 {
		t.Errorf("%d snapshots, %v", len(list), err)
	}
}
