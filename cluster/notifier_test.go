package cluster

import (
	"fmt"
	"testing"

	"github.com/hashicorp/raft"
)

// A write costs one entry, whichever node it comes through, and is soon in every copy.
func TestCommitsCostNoEntries(t *testing.T) {
	t.Parallel()
	r := startRig(t, 3, 1)
	l := r.waitLeader()
	for _, n := range r.nodes { // registers each as a writer
		write(t, n, activate("user.first-"+n.cfg.NodeID))
	}
	before := l.engine.Load().raft.LastIndex()
	writes := 0
	for i := range 20 {
		for id, n := range r.nodes {
			vs := write(t, n, activate(fmt.Sprintf("user.%s.%d", id, i)))
			writes++
			for _, each := range r.nodes {
				if err := each.replica.Wait(testContext(t), vs[0].Index); err != nil {
					t.Fatal(err)
				}
			}
		}
	}
	// Joins and promotions are over; a tick or a word of a node to the registry may come between.
	if entries := int(l.engine.Load().raft.LastIndex() - before); entries < writes || entries > writes+10 {
		t.Errorf("%d writes made %d entries", writes, entries)
	}
}

// Nodes that nobody knows to wait are told of commits, and do not have to wait for the library's commit timeout.
func TestFollowersHearSoon(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.configure = stableLeader // the messages of one leader are counted
	r.grow(3, 1)
	l := r.waitLeader()
	const writes = 30
	before := counted(t, l.metrics.told)
	for i := range writes {
		vs := write(t, l, activate(fmt.Sprint("user.d", i)))
		for _, n := range r.nodes { // so that the next entry tells nobody of this one
			if err := n.replica.Wait(testContext(t), vs[0].Index); err != nil {
				t.Fatal(err)
			}
		}
	}
	// On a busy machine the timeout may come first now and then.
	if n, others := counted(t, l.metrics.told)-before, len(r.nodes)-1; n < float64(writes*others)/2 {
		t.Errorf("%v messages about %d writes to %d nodes", n, writes, others)
	}
}

// What a former leader says late harms nobody: those in a later term refuse it, whatever it says.
func TestFormerLeaderTellsNothing(t *testing.T) {
	t.Parallel()
	r := startRig(t, 3, 0)
	term := r.waitTerm().Number
	old := r.waitLeader()
	write(t, old, activate("user.a"))
	l := r.moveLead()
	write(t, l, activate("user.b"))
	for _, n := range r.nodes {
		if n == old {
			continue
		}
		r.eventually(n.cfg.NodeID+" is in a later term", func() bool { return n.engine.Load().raft.CurrentTerm() > term })
		to := raft.Server{ID: raft.ServerID(n.cfg.NodeID), Address: raft.ServerAddress(n.Address())}
		last := n.engine.Load().raft.LastIndex()
		accepted, err := old.sendCommit(to, term, last, term)
		if err != nil || accepted {
			t.Errorf("%s: accepted %v, %v", n.cfg.NodeID, accepted, err)
		}
	}
	// Nor does the leader itself get through with an entry that the receiver does not hold, or holds of
	// another term.
	to := raft.Server{ID: raft.ServerID(old.cfg.NodeID), Address: raft.ServerAddress(old.Address())}
	e := l.engine.Load().raft
	for _, entry := range [][2]uint64{{e.LastIndex() + 5, e.CurrentTerm()}, {e.LastIndex(), term}} {
		if accepted, err := l.sendCommit(to, e.CurrentTerm(), entry[0], entry[1]); err != nil || accepted {
			t.Errorf("entry %v: accepted %v, %v", entry, accepted, err)
		}
	}
	r.equalDigests()
}
