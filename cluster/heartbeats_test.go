package cluster

import (
	"testing"

	"github.com/hashicorp/raft"
)

// A node whose disk hangs is not taken for dead, and follows nobody else before it can think about it.
func TestHeartbeatsWhileTheDiskHangs(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.configure = stableLeader
	r.grow(3, 0)
	l := r.waitLeader()
	f := r.nodes[(&crowd{rig: r}).others(l.cfg.NodeID)[0]]
	r.mayEnd(f.cfg.NodeID) // if this takes very long
	term := func() uint64 { return f.engine.Load().raft.CurrentTerm() }
	beat := func(term uint64) error {
		e, to := l.engine.Load(), f.cfg.NodeID
		var resp raft.AppendEntriesResponse
		return e.trans.AppendEntries(raft.ServerID(to), raft.ServerAddress(f.Address()),
			&raft.AppendEntriesRequest{RPCHeader: headerOf(e.trans, l.cfg.NodeID, l.Address()), Term: term}, &resp)
	}
	d := r.disk(f.cfg.NodeID)
	d.hangWrites()
	write(t, l, activate("user.a"))
	r.eventually("the disk hangs", func() bool {
		d.mu.Lock()
		defer d.mu.Unlock()
		return d.hung > 0
	})
	of := term()
	later := make(chan error, 1)
	go func() { later <- beat(of + 1) }()
	for range 20 {
		if err := beat(of); err != nil {
			t.Errorf("a heartbeat of this term: %v", err)
		}
	}
	if now := term(); now != of {
		t.Errorf("the term went from %d to %d beside the main loop", of, now)
	}
	r.heal()
	<-later
	r.eventually("the next term", func() bool { return term() > of })
	r.waitLeader()
}
