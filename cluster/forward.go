package cluster

import (
	"context"
	"encoding/binary"
	"errors"
	"time"

	"murder/cluster/consensus/commit"
	"murder/cluster/members/membership"
	"murder/cluster/peer/identity"
	"murder/cluster/peer/outcome"
	"murder/cluster/peer/transport"
	"murder/fsm"
	"murder/internal/mbox"
)

func appendResults(dst []byte, index uint64, results []fsm.Result) []byte {
	dst = binary.AppendUvarint(dst, index)
	dst = binary.AppendUvarint(dst, uint64(len(results)))
	for _, r := range results {
		dst = append(dst, byte(r.Outcome), byte(r.Refusal), flag(r.Repeat))
		dst = transport.AppendString(dst, r.Holder)
		dst = transport.AppendString(dst, r.Detail)
		dst = binary.AppendUvarint(dst, r.Index)
		dst = binary.AppendUvarint(dst, r.Proposer)
		dst = binary.AppendUvarint(dst, r.Incarnation)
	}
	return dst
}

func decodeResults(p []byte) (index uint64, results []fsm.Result, err error) {
	d := transport.Decoder{Buf: p}
	index = d.Uvarint()
	n := d.Uvarint()
	if n > uint64(len(d.Buf)) { // each takes eight octets at least
		return 0, nil, transport.ErrShort
	}
	for range n {
		r := fsm.Result{}
		r.Outcome, r.Refusal, r.Repeat = mbox.Outcome(d.Byte()), fsm.Refusal(d.Byte()), d.Byte() == 1
		r.Holder = mbox.Location(d.Bytes())
		r.Detail = string(d.Bytes())
		r.Index, r.Proposer, r.Incarnation = d.Uvarint(), d.Uvarint(), d.Uvarint()
		results = append(results, r)
	}
	return index, results, d.Err
}

// appendUnit is the payload of a propose frame.
func appendUnit(dst []byte, u *commit.Unit) []byte {
	dst = transport.AppendString(dst, u.Flow)
	for _, c := range u.Cmds {
		dst = append(dst, c...)
	}
	return dst
}

// decodeUnit reads a forwarded unit and checks that the peer may ask for what is in it. An entry that
// does not decode would stop every node, so nothing unchecked enters the log.
func decodeUnit(payload []byte, peer identity.Member, v *fsm.View) (*commit.Unit, error) {
	d := transport.Decoder{Buf: payload}
	u := &commit.Unit{Flow: peer.Node + "/" + string(d.Bytes()), From: peer.Node, Learner: peer.Role != identity.Coordinator}
	if d.Err != nil {
		return nil, outcome.Refuse("%v", d.Err)
	}

	var sender fsm.Sender
	if v.ClusterVersion() >= fsm.Version7 {
		sender = fsm.Sender{Node: peer.Node, Admission: peer.Admission}
	}

	for rest := d.Buf; len(rest) > 0 && len(u.Cmds) <= commit.MaxUnit; {
		e, after, err := fsm.DecodeEnvelope(rest)
		if err != nil {
			return nil, outcome.Refuse("forwarded command: %v", err)
		}
		if err := mayPropose(peer, e.Command, v); err != nil {
			return nil, err
		}
		if c, ok := e.Command.(fsm.RegisterNode); ok {
			u.Address = c.Node.Address
		}
		e.Sender = sender // whatever the peer has put there
		c := fsm.AppendEnvelope(nil, e)
		u.Cmds = append(u.Cmds, c)
		u.Size += len(c)
		rest = after
	}
	if len(u.Cmds) == 0 || len(u.Cmds) > commit.MaxUnit || u.Size > fsm.MaxEntrySize/2 {
		return nil, outcome.Refuse("batch of %d commands in %d bytes", len(u.Cmds), u.Size)
	}
	return u, nil
}

func mayPropose(peer identity.Member, c fsm.Command, v *fsm.View) error {
	switch {
	case !fsm.MaySend(peer.Node, membership.RoleInMap(peer.Role), c):
		return outcome.Refuse("node %s has the role %s and is not permitted to do this: run the command on a coordinator",
			peer.Node, peer.Role)
	case peer.Role != identity.Coordinator && !v.Enabled(c): // a node of an older release would stop at it
		return outcome.Refuse("this needs a higher cluster version: upgrade all nodes, then run murderctl cluster finalize")
	}
	return nil
}

// attempt hands a unit to the leader once: this node itself, or over the link to it.
func (n *Node) attempt(ctx context.Context, u *commit.Unit) ([]fsm.Result, uint64, error) {
	if r := n.leading.Load(); r != nil {
		type answer struct {
			results []fsm.Result
			index   uint64
			err     error
		}
		c := make(chan answer, 1)
		u.Done = func(results []fsm.Result, index uint64, err error) { c <- answer{results, index, err} }
		if err := r.Submit(u); err != nil {
			return nil, 0, err
		}
		select {
		case a := <-c:
			return a.results, a.index, a.err
		case <-ctx.Done():
			return nil, 0, outcome.Unknown("waiting for the entry: %v", ctx.Err())
		}
	}
	l, err := n.leaderLink(ctx)
	if err != nil {
		return nil, 0, err
	}
	f, err := l.RoundTrip(ctx, transport.FramePropose, func(dst []byte) []byte { return appendUnit(dst, u) })
	if err != nil {
		return nil, 0, err
	}
	index, results, err := decodeResults(f.Payload)
	if err != nil || len(results) != len(u.Cmds) {
		return nil, 0, outcome.Unknown("response from the leader: %d results for %d commands, %v", len(results), len(u.Cmds), err)
	}
	return results, index, nil
}

// leaderLink returns the link to the leader.
func (n *Node) leaderLink(ctx context.Context) (*transport.Link, error) {
	e := n.engine.Load()
	if e == nil {
		return nil, errNotMember
	}
	id, addr := e.feed.leader()
	switch {
	case id == n.cfg.NodeID:
		return nil, outcome.NotProposed("this node is about to become the leader")
	case id != "":
		return n.links.Get(ctx, id, addr)
	}
	if h := n.sought.Load(); h != nil {
		return n.links.Get(ctx, h.node, h.addr)
	}
	return nil, outcome.NotProposed("no leader is known")
}

func (n *Node) notLeading() error {
	id, ok := n.Leader()
	if !ok || id == n.cfg.NodeID {
		return outcome.NotProposed("node %s is not the leader and knows of none", n.cfg.NodeID)
	}
	return outcome.NotProposed("node %s is not the leader: node %s is", n.cfg.NodeID, id)
}

// pause waits before the next attempt: a little, and no longer once the leader changes. A new leader has
// to begin its work first, and is asked often for a while.
func (n *Node) pause(ctx context.Context, failures int) error {
	n.leaderMu.Lock()
	changed, since := n.leaderChanged, time.Since(n.leaderSince)
	n.leaderMu.Unlock()
	longest := 250 * time.Millisecond
	if since < time.Second {
		longest = 10 * time.Millisecond
	}
	t := time.NewTimer(min(5*time.Millisecond<<min(failures, 6), longest))
	defer t.Stop()
	select {
	case <-changed:
	case <-t.C:
	case <-ctx.Done():
		return ctx.Err()
	case <-n.ctx.Done():
		return errors.New("this node is stopping")
	}
	return nil
}
