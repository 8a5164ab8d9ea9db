package cluster

import (
	"context"
	"math/rand/v2"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"murder/cluster/consensus/lead"
	"murder/fsm"
	"murder/internal/mbox"
	"murder/test/kit/history"
	"murder/test/kit/safety"
	"murder/test/kit/seed"
)

// Builds that are broken on purpose. Under the same events the histories of a sound one are linearizable, and those
// of each of these are not: what TestLinearizable checks can fail.
func TestBrokenBuildsAreFoundOut(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name  string
		read  func(context.Context, *Node, mbox.Name) (string, error)
		alter func([]byte) []byte // of entries, when they are applied
		// outOfTurn lets heartbeats change a node's term as the library has it.
		outOfTurn bool
		event     func(*crowd)
		sound     bool
	}{
		{name: "reads ask the voters, while the lead passes to another part", read: barrierRead, event: partedLead, sound: true},
		{name: "reads ask whoever follows, as VerifyLeader does, while the lead passes to another part", read: verifyRead, event: partedLead},
		{name: "reads ask nobody, while the lead passes to another part", read: localRead, event: partedLead},
		{name: "the main loop decides on terms, while a deposed leader hears of the next", read: barrierRead, event: lateNews, sound: true},
		{name: "heartbeats pass the main loop by, while a deposed leader hears of the next", read: barrierRead, outOfTurn: true, event: lateNews},
		{name: "writes happen once, while answers are lost", read: barrierRead, event: lostAnswers, sound: true},
		{name: "writes happen as often as they arrive, while answers are lost", read: barrierRead, alter: withoutNumbers, event: lostAnswers},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			rnd := seed.Rand(t)
			r := newRig(t)
			r.configure = func(cfg *Config) {
				cfg.Timing, cfg.hooks.alter, cfg.hooks.outOfTurn = stableTiming, c.alter, c.outOfTurn
			}
			r.grow(3, 2)
			k := newCrowd(r, rnd)
			k.read = c.read
			k.begin()
			c.event(k)
			switch err := k.end(40); {
			case err != nil && c.sound:
				t.Error(err)
			case err == nil && !c.sound:
				t.Error("it was not found out")
			case err != nil:
				t.Logf("found out, as it should be: %.200s", strings.TrimPrefix(err.Error(), safety.Violation))
			}
		})
	}
}

// partedLead hands the lead over in the moment in which the network parts between the old leader, with the learners,
// and the voters. Until its lease runs out, the old leader thinks that it leads.
func partedLead(c *crowd) {
	c.enough(40)
	rnd := rand.New(rand.NewPCG(c.seed, 1))
	for range 10 {
		l, next := c.twoLeaders()
		leads := func() bool { return l.engine.Load().raft.State() == raft.Leader }
		written := false
		for range 20 {
			c.writeOnce(1000, next.cfg.NodeID, rnd)
			if !leads() {
				break
			}
			written = true
			c.readOnce(1001, l.cfg.NodeID, rnd)
		}
		c.heal()
		if written {
			return
		}
		c.waitVoters(3) // too slow: the lease had run out
	}
	c.t.Error("two never led at the same time")
}

// twoLeaders parts the leader and the learners from the voters, and lets one of these lead. Until the lease of the old one
// runs out, it thinks that it leads, too.
func (c *crowd) twoLeaders() (old, next *Node) {
	old = c.waitLeader()
	others := c.others(old.cfg.NodeID)
	for _, id := range []string{old.cfg.NodeID, "f1", "f2"} {
		c.separate(id, false, others...)
	}
	next, voter := c.node(others[0]), c.node(others[1])
	if voter.engine.Load().raft.LastIndex() > next.engine.Load().raft.LastIndex() { // it would not get the vote
		next, voter = voter, next
	}
	handOver(c.t, voter, next)
	for old.engine.Load().raft.State() == raft.Leader && next.leading.Load() == nil {
		time.Sleep(time.Millisecond)
	}
	return old, next
}

// lateNews lets a leader hear of its successor by a heartbeat, and of nothing else, before its lease has run out, and asks
// it for a write then.
func lateNews(c *crowd) {
	c.enough(40)
	const client = 1000
	name := mbox.Name("user.late") // of which nobody else writes
	for times, tries := 0, 0; times < 2; tries++ {
		if tries == 20 {
			c.t.Fatal("two hardly ever led at the same time")
		}
		c.rest.Lock() // a leader that waits for other entries proposes none
		old, next := c.twoLeaders()
		raftOf := func(n *Node) *raft.Raft { return n.engine.Load().raft }
		inTime := raftOf(old).State() == raft.Leader
		c.net.beatsOnly.Store(true)
		c.net.reopen(next.cfg.NodeID, old.cfg.NodeID)
		c.eventually("the old leader hears of the new one", func() bool { return raftOf(old).CurrentTerm() >= raftOf(next).CurrentTerm() })
		c.write(client, old.cfg.NodeID, history.Set, name, 100*time.Millisecond)
		if old.cfg.hooks.outOfTurn { // its main loop may have woken up first, and then has written nothing
			inTime = raftOf(old).Stats()["last_log_term"] == strconv.FormatUint(raftOf(next).CurrentTerm(), 10)
		}
		if inTime {
			times++
		}
		c.net.beatsOnly.Store(false)
		c.heal()
		c.waitVoters(3)
		for _, n := range []*Node{old, next, old} {
			c.look(client, n.cfg.NodeID, name)
		}
		c.rest.Unlock()
	}
}

// handOver sends a node the request of a leader that hands over to it, as if it had been on its way.
func handOver(t testing.TB, from, to *Node) {
	id, trans := raft.ServerID(from.cfg.NodeID), from.engine.Load().trans
	req := &raft.TimeoutNowRequest{RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(id),
		Addr: trans.EncodePeer(id, raft.ServerAddress(from.Address()))}}
	if err := trans.TimeoutNow(raft.ServerID(to.cfg.NodeID), raft.ServerAddress(to.Address()), req, new(raft.TimeoutNowResponse)); err != nil {
		t.Error(err)
	}
}

// lostAnswers lets what is proposed arrive, and its answer be lost, so that it is sent again, or come again behind
// what others have written since.
func lostAnswers(c *crowd) {
	c.net.mu.Lock()
	for id := range c.cfgs {
		c.net.odd[[2]string{id, ""}] = mood{unanswered: .3, echo: .3}
	}
	c.net.mu.Unlock()
	c.enough(150)
}

// enough waits for so many writes.
func (c *crowd) enough(want int) {
	c.t.Helper()
	c.eventually("writes enough", func() bool { _, writes, open := c.hist.Count(); return writes+open >= want })
}

// verifyRead believes the library, which asks learners, too, whether a leader still leads.
func verifyRead(ctx context.Context, n *Node, name mbox.Name) (string, error) {
	if n.leading.Load() == nil {
		return barrierRead(ctx, n, name)
	}
	if err := lead.Await(ctx, n.engine.Load().raft.VerifyLeader()); err != nil {
		return "", err
	}
	return localRead(ctx, n, name)
}

// withoutNumbers takes from the writes of an entry what tells a repetition from another write.
func withoutNumbers(entry []byte) []byte {
	envelopes, err := fsm.ReadEntry(entry)
	if err != nil {
		return entry
	}
	for i, e := range envelopes {
		if _, ok := e.Command.(fsm.MailboxWrite); ok {
			envelopes[i] = fsm.Envelope{Command: e.Command}
		}
	}
	return fsm.AppendBatch(nil, 0, envelopes)
}
