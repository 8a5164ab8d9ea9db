package lead

import (
	"context"
	"encoding/binary"

	"github.com/hashicorp/raft"

	"murder/cluster/consensus/commit"
	"murder/cluster/peer/transport"
)

func (t *Term) voters() (others []raft.Server, self bool) {
	for _, s := range Voters(t.Raft) {
		if string(s.ID) == t.ID {
			self = true
		} else {
			others = append(others, s)
		}
	}
	return others, self
}

// leads is asked last: this node's own vote counts, too.
func (t *Term) leads() bool {
	return t.Raft.CurrentTerm() == t.Number && t.Raft.State() == raft.Leader
}

// newReader makes what answers the linearizable reads of this term.
func (t *Term) newReader() *commit.Reader {
	d := commit.NewReader(t.Heartbeat)
	d.Term, d.Voters, d.Leads, d.Ask = t.Number, t.voters, t.leads, t.ask
	d.Committed, d.Processed = t.Raft.CommitIndex, t.Copy.WaitProcessed
	d.Notify, d.Ride, d.Unconfirmed = t.Notifier.Now, t.Batcher.Read, t.Host.Unconfirmed
	return d
}

// ask puts the question to a voter whether it still is in this term.
func (t *Term) ask(round context.Context, s raft.Server, answer func(yes bool)) {
	question := func(dst []byte) []byte { return binary.AppendUvarint(dst, t.Number) }
	confirmed := func(f transport.Frame, ended bool) {
		answer(!ended && f.Kind == transport.FrameConfirmed && len(f.Payload) == 1 && f.Payload[0] == 1)
	}
	if l := t.Links.Peek(string(s.ID)); l != nil && l.Alive() {
		if _, err := l.Request(transport.FrameConfirm, question, confirmed); err != nil {
			answer(false)
		}
		return
	}
	if t.work.Err() != nil { // the node may be stopping: whoever reads would begin what nobody waits for
		answer(false)
		return
	}
	t.Spawn(func() {
		// A connection may take longer than a round, and serves the next.
		l, err := t.Links.Get(t.work, string(s.ID), string(s.Address))
		if err == nil && round.Err() == nil {
			_, err = l.Request(transport.FrameConfirm, question, confirmed)
		} else if err == nil {
			err = round.Err()
		}
		if err != nil {
			answer(false)
		}
	})
}
