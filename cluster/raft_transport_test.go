package cluster

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"murder/cluster/consensus/commit"
	"murder/test/kit/safety"
)

// What is sent to the other voters before the leader has written it is not decided before that, either.
func TestNotDecidedBeforeTheLeaderHasWritten(t *testing.T) {
	t.Parallel()
	r := startRig(t, 3, 0)
	l := r.waitLeader()
	id, term := l.cfg.NodeID, l.engine.Load().raft.CurrentTerm()
	f := r.followers(id)[0]
	write(t, f, activate("user.a"))
	leads := func() bool { return f.engine.Load().raft.CurrentTerm() == term }
	r.mayEnd(id) // if this takes very long
	d := r.disk(id)
	d.hang()
	var whole atomic.Bool
	written := make(chan struct{})
	go func() {
		defer close(written)
		write(t, f, activate("user.b"))
		if !whole.Load() && leads() {
			t.Error(safety.Violation + "it was acknowledged while the leader's disk hung")
		}
	}()
	r.eventually("the disk hangs", func() bool {
		d.mu.Lock()
		defer d.mu.Unlock()
		return d.hung > 0
	})
	// The entry is on its way to the others, unless they were being sent something else just then.
	for range 20 {
		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		f.Barrier(ctx)
		cancel()
		if _, there := f.View().Get("user.b"); there && leads() {
			t.Error(safety.Violation + "it is in a copy while the leader's disk hangs")
			break
		}
	}
	whole.Store(true)
	r.heal()
	<-written
	mustHave(t, f, "user.b")
	r.equalDigests()
}

// A node that stops does not send to one that hangs after it has waited for what was sent ahead.
func TestNothingSentWhileStopping(t *testing.T) {
	t.Parallel()
	ctx, stop := context.WithCancel(t.Context())
	stop()
	trans := &patientTransport{node: &Node{ctx: ctx}, ahead: new(commit.Ahead)} // it has nothing to send with
	err := trans.AppendEntries("c2", "", &raft.AppendEntriesRequest{Term: 5, PrevLogEntry: 1}, new(raft.AppendEntriesResponse))
	if !errors.Is(err, context.Canceled) {
		t.Errorf("got %v", err)
	}
}
