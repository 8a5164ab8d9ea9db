package cluster

import (
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"sync"

	"murder/cluster/consensus/commit"
	"murder/cluster/members/removal"
	"murder/cluster/peer/identity"
	"murder/cluster/peer/outcome"
	"murder/cluster/peer/transport"
	"murder/cluster/service"
	"murder/fsm"
)

// serve answers what other nodes ask on the cluster port, but for raft.
func (n *Node) serve(ctx context.Context, conn *tls.Conn, peer identity.Member, refused error) {
	switch conn.ConnectionState().NegotiatedProtocol {
	case identity.ProtocolRemoval:
		removal.Serve(ctx, n.host, conn)
		return
	case identity.ProtocolBoot:
		n.boot.Serve(ctx, conn)
		return
	case identity.ProtocolJoin:
		n.serveJoin(ctx, conn)
		return
	}
	if refused != nil {
		n.port.Refuse(conn, refused)
		return
	}
	ctx, cancel := context.WithCancel(ctx)
	s := &server{node: n, peer: peer, calls: n.host.NewCallLimit()}
	defer s.wg.Wait()
	defer cancel()
	err := n.port.Serve(conn, n.self, s.heard, func(l *transport.Served, f transport.Frame) {
		if s.Served == nil {
			s.Served = l
		}
		s.handle(ctx, f)
	})
	n.log.Debug("link ended", "node", peer.Node, "err", err)

	if rec, ok := n.State().Node(peer.Node); ok {
		n.port.Reroute(rec.ID, rec.Address)
	}
}

// server answers what one member asks over its link.
type server struct {
	*transport.Served
	node  *Node
	peer  identity.Member
	calls service.CallLimit
	wg    sync.WaitGroup
}

func (s *server) heard(b transport.Beat) {
	if r := s.node.leading.Load(); r != nil {
		r.Heard(s.peer.Node, b)
	}
}

func (s *server) handle(ctx context.Context, f transport.Frame) {
	switch f.Kind {
	case transport.FramePropose:
		s.propose(ctx, f)
	case transport.FrameReadIndex:
		s.readIndex(f)
	case transport.FrameConfirm:
		s.confirm(f)
	case transport.FrameCall:
		d := transport.Decoder{Buf: f.Payload}
		release, err := s.calls(string(d.Bytes()))
		if err != nil {
			s.Fail(f.ID, err)
			return
		}
		s.wg.Go(func() {
			defer release()
			s.answer(ctx, f)
		})
	default:
		if f.ID != 0 { // nobody waits for an answer otherwise
			s.Fail(f.ID, outcome.Unsupported("node %s runs version %s, which does not support requests of kind %d: upgrade it first", s.node.cfg.NodeID, s.node.cfg.BinaryVersion, f.Kind))
		}
	}
}

// propose puts what another node forwards into this leader's queue. A node that does not lead says
// so; it never forwards what was forwarded.
func (s *server) propose(ctx context.Context, f transport.Frame) {
	r := s.node.leading.Load()
	if r == nil {
		s.Fail(f.ID, s.node.notLeading())
		return
	}
	u, err := decodeUnit(f.Payload, s.peer, s.node.State())
	if err == nil {
		err = s.node.admit(s.peer) // it may have been removed since it connected
	}
	if err == nil {
		err = checkUnclaimed(s.node)
	}
	if err != nil {
		s.Fail(f.ID, err)
		return
	}
	u.Done = func(results []fsm.Result, index uint64, err error) {
		if err != nil {
			s.Fail(f.ID, err)
			return
		}
		// If the link is broken, the sender repeats the request under the same number.
		_ = s.Send(transport.FrameResults, f.ID, func(dst []byte) []byte { return appendResults(dst, index, results) })
	}
	submit := func(err error) {
		if err == nil {
			err = r.Submit(u)
		}
		if err != nil {
			s.Fail(f.ID, err)
		}
	}
	if u.Address == "" {
		submit(nil)
		return
	}
	release, _ := s.calls("") // only waiting calls are refused
	s.wg.Go(func() {          // the check may wait for the old address, and the link must not
		defer release()
		submit(s.node.clones.CheckMove(ctx, s.peer.Node, u.Address))
	})
}

func (s *server) readIndex(f transport.Frame) {
	r := s.node.leading.Load()
	if r == nil {
		s.Fail(f.ID, s.node.notLeading())
		return
	}
	if err := checkUnclaimed(s.node); err != nil {
		s.Fail(f.ID, err)
		return
	}

	learner := s.peer.Role != identity.Coordinator
	if !learner {
		r.RecordRead(s.peer.Node)
	}
	if d := (transport.Decoder{Buf: f.Payload}); len(d.Buf) > 0 {
		if index, ok := r.Vouched(s.peer.Node, d.Uvarint()); ok {
			_ = s.SendNow(transport.FrameIndex, f.ID, func(dst []byte) []byte { return binary.AppendUvarint(dst, index) })
			return
		}
	}
	err := r.Read(commit.PendingRead{From: s.peer.Node, Learner: learner, Done: func(index uint64, err error) {
		if err != nil {
			s.Fail(f.ID, err)
			return
		}
		s.Send(transport.FrameIndex, f.ID, func(dst []byte) []byte { return binary.AppendUvarint(dst, index) })
	}})
	if err != nil {
		s.Fail(f.ID, err)
	}
}

func (s *server) answer(ctx context.Context, f transport.Frame) {
	d := transport.Decoder{Buf: f.Payload}
	method := string(d.Bytes())
	if d.Err != nil {
		s.Fail(f.ID, outcome.Refuse("%v", d.Err))
		return
	}
	var data []byte
	err := s.node.admit(s.peer) // it may have been removed since it connected
	if err == nil {
		data, err = s.node.host.Serve(ctx, s.peer, method, d.Buf)
	}
	if err != nil {
		var f2 *outcome.Failure
		if !errors.As(err, &f2) {
			err = outcome.Refuse("%v", err)
		}
		s.Fail(f.ID, err)
		return
	}
	s.Send(transport.FrameAnswer, f.ID, func(dst []byte) []byte { return append(dst, data...) })
}

// confirm answers a leader's question: is this node still in your term? The library stores a later
// term before it gives anybody its vote in it.
func (s *server) confirm(f transport.Frame) {
	d := transport.Decoder{Buf: f.Payload}
	term := d.Uvarint()
	e := s.node.engine.Load()
	var yes byte
	if d.Err == nil && e != nil && e.raft.CurrentTerm() == term {
		yes = 1
	}
	_ = s.SendNow(transport.FrameConfirmed, f.ID, func(dst []byte) []byte { return append(dst, yes) })
}
