package cluster

import (
	"errors"
	"net"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"murder/cluster/consensus/commit"
	"murder/cluster/consensus/lead"
)

// patientTransport is raft's transport, with two differences. What the library says once and does not repeat is
// sent again over a new connection if an old one turns out to be dead. And sending entries to a node that is
// down waits for it to come back. The library would count each failure and pause for up to ten seconds in between,
// so a node that returns would have to wait for its entries although it hears heartbeats. While the lead is
// handed over it must not wait: the library's transfer waits for it.
type patientTransport struct {
	raftTransport
	node  *Node
	ahead *commit.Ahead
}

// raftTransport is what raft.NetworkTransport does for raft.
type raftTransport interface {
	raft.Transport
	raft.WithPreVote
	raft.WithClose
}

const (
	patience         = 100 * time.Millisecond
	maxAppendEntries = 200 // in one request
)

func (t *patientTransport) AppendEntries(id raft.ServerID, addr raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	if isHeartbeat(req) {
		err := t.raftTransport.AppendEntries(id, addr, req, resp)
		t.node.reach.heartbeat(t.node.log, string(id), err)
		t.node.pacer.afterHeartbeat(t.node.ctx.Done(), id, err == nil && resp.Success)
		return err
	}
	if t.node.pacer.redundant(id, req) {
		*resp = raft.AppendEntriesResponse{Term: req.Term, LastLog: req.PrevLogEntry, Success: true}
		return nil
	}
	offered := len(req.Entries)
	req.Entries = atOnce(req.Entries)
	err := t.ahead.Through(id, req, resp, func() error {
		if err := t.node.ctx.Err(); err != nil { // it has waited for the answer ahead, and the node for it
			return err
		}
		return t.noted(raft.Server{ID: id, Address: addr}, req, resp, t.appendEntries)
	})
	full := offered == maxAppendEntries || len(req.Entries) < offered
	t.node.pacer.afterEntries(t.node.ctx.Done(), id, req, err == nil && resp.Success, full)
	return err
}

// noted sends entries, and keeps what is known of the node that they go to.
func (t *patientTransport) noted(to raft.Server, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse,
	send func(raft.ServerID, raft.ServerAddress, *raft.AppendEntriesRequest, *raft.AppendEntriesResponse) error) error {
	t.node.notifier.Sending(to, req)
	floor := t.node.acks.Floor(string(to.ID), req.Term)
	err := send(to.ID, to.Address, req, resp)
	if err == nil {
		t.node.acks.Answered(to, floor, req, resp)
	}
	t.node.notifier.Sent(to.ID, req, resp.Success, err)
	return err
}

func isHeartbeat(req *raft.AppendEntriesRequest) bool {
	return len(req.Entries) == 0 && req.PrevLogEntry == 0 && req.LeaderCommitIndex == 0
}

// maxRequest is how many octets of entries go out in one request, if it has more than one. The library counts entries, and
// would send megabytes that a slow link is at for so long that the node looks stuck.
const maxRequest = 2 << 20

// atOnce returns the entries to begin with. The library goes on behind the last that it finds in its request.
func atOnce(entries []*raft.Log) []*raft.Log {
	octets := 0
	for i, e := range entries {
		if octets += len(e.Data); octets > maxRequest && i > 0 {
			return entries[:i]
		}
	}
	return entries
}

func (t *patientTransport) appendEntries(id raft.ServerID, addr raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	for {
		err := t.raftTransport.AppendEntries(id, addr, req, resp)
		if err == nil || time.Now().Before(t.node.impatient.get()) || !isDialError(err) || !t.node.stillReplicates(req.Term, id, addr) {
			return err
		}
		select {
		case <-time.After(patience):
		case <-t.node.ctx.Done():
			return err
		}
	}
}

// maxPool is how many idle connections to a node the library keeps.
const maxPool = 3

// anew repeats a request that failed on a connection from the pool. Such a connection may have been dead for
// long, because the other process has ended since it was used, and a vote or a transfer that is lost with it
// costs an election timeout. All of these requests may be sent twice.
func anew(request func() error) (err error) {
	for range maxPool + 1 {
		if err = request(); err == nil || isDialError(err) {
			return err
		}
	}
	return err
}

func (t *patientTransport) RequestVote(id raft.ServerID, addr raft.ServerAddress, req *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) error {
	return anew(func() error { return t.raftTransport.RequestVote(id, addr, req, resp) })
}

func (t *patientTransport) RequestPreVote(id raft.ServerID, addr raft.ServerAddress, req *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	return anew(func() error { return t.raftTransport.RequestPreVote(id, addr, req, resp) })
}

func (t *patientTransport) TimeoutNow(id raft.ServerID, addr raft.ServerAddress, req *raft.TimeoutNowRequest, resp *raft.TimeoutNowResponse) error {
	return anew(func() error { return t.raftTransport.TimeoutNow(id, addr, req, resp) })
}

func isDialError(err error) bool {
	var op *net.OpError
	return errors.As(err, &op) && op.Op == "dial"
}

func (n *Node) stillReplicates(term uint64, id raft.ServerID, addr raft.ServerAddress) bool {
	e := n.engine.Load()
	if e == nil || e.raft.State() != raft.Leader || e.raft.CurrentTerm() != term {
		return false
	}
	for _, s := range lead.Servers(e.raft) {
		if s.ID == id && s.Address == addr {
			return true
		}
	}
	return false
}

func newNotifier(n *Node) *commit.Notifier {
	return &commit.Notifier{
		Commit: func() uint64 { return n.engine.Load().raft.CommitIndex() },
		TermOf: func(index uint64) (uint64, error) {
			var l raft.Log
			err := n.engine.Load().stores.Log.GetLog(index, &l)
			return l.Term, err
		},
		Send: n.sendCommit, Spawn: n.wg.Go, Count: n.metrics.told.Inc, Waits: n.pacer.hurry,
	}
}

// headerOf is what the library puts in front of a node's messages.
func headerOf(t raft.Transport, node, addr string) raft.RPCHeader {
	id := raft.ServerID(node)
	return raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(id), Addr: t.EncodePeer(id, raft.ServerAddress(addr))}
}

// newAhead puts what sends entries before they are written here between raft and its log and transport.
func newAhead(n *Node, log raft.LogStore, carrier raftTransport) (*commit.Ahead, *patientTransport) {
	t := &patientTransport{carrier, n, &commit.Ahead{LogStore: log, Notifier: n.notifier}}
	t.ahead.Request = func() (raft.AppendEntriesRequest, []raft.Server) {
		r := n.engine.Load().raft
		others := slices.DeleteFunc(lead.Voters(r), func(s raft.Server) bool { return string(s.ID) == n.cfg.NodeID })
		return entriesRequest(n, r.CommitIndex()), others
	}
	t.ahead.Send = func(to raft.Server, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
		return t.noted(to, req, resp, carrier.AppendEntries)
	}
	return t.ahead, t
}

// entriesRequest is what all requests of a node to take entries have in common.
func entriesRequest(n *Node, committed uint64) raft.AppendEntriesRequest {
	self := headerOf(n.engine.Load().trans, n.cfg.NodeID, n.port.Advertise)
	return raft.AppendEntriesRequest{RPCHeader: self, LeaderCommitIndex: committed,
		Leader: self.Addr} //nolint:staticcheck // the library sets it, too, for members that know no header
}

func (n *Node) sendCommit(to raft.Server, term, index, indexTerm uint64) (accepted bool, err error) {
	req := entriesRequest(n, index)
	req.Term, req.PrevLogEntry, req.PrevLogTerm = term, index, indexTerm
	var resp raft.AppendEntriesResponse
	err = n.engine.Load().carrier.AppendEntries(to.ID, to.Address, &req, &resp)
	return resp.Success, err
}
