package cluster

import (
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"murder/cluster/consensus/replica"
	"murder/cluster/peer/transport"
)

// silentAfter is how long a node may be silent before the leader says so: one that is restarted is back sooner.
const silentAfter = 3 * transport.BeatInterval

// reach is which nodes answer this leader's heartbeats.
type reach struct {
	mu     sync.Mutex
	silent map[string]lull
}

type lull struct {
	since time.Time
	said  bool
}

// note takes up the outcome of a heartbeat. It returns how long the node has been silent if that is news: if it has just
// become too long, or is over.
func (r *reach) note(node string, answers bool, now time.Time) (dur time.Duration, news bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	s, silent := r.silent[node]
	switch {
	case answers:
		delete(r.silent, node)
		return now.Sub(s.since), s.said
	case !silent:
		if r.silent == nil {
			r.silent = make(map[string]lull)
		}
		r.silent[node] = lull{since: now}
	case !s.said && now.Sub(s.since) >= silentAfter:
		r.silent[node] = lull{s.since, true}
		return now.Sub(s.since), true
	}
	return 0, false
}

// heartbeat says whether a node answers, when that changes.
func (r *reach) heartbeat(log *slog.Logger, node string, err error) {
	switch dur, news := r.note(node, err == nil, time.Now()); {
	case !news:
	case err == nil:
		log.Info("node is reachable again", "peer", node, "dur", dur.Round(time.Millisecond))
	default:
		log.Warn("node is unreachable", "peer", node, "err", err)
	}
}

// inTurn lets raft's main loop alone decide on terms. The library takes heartbeats beside that loop, so that a slow disk
// does not silence a node, and changes term and state there. A leader that is deposed in this way may write one more
// entry, in the term of its successor, and keep it for good (hashicorp/raft issue 695).
//
// Here a heartbeat is answered beside the loop only if there is nothing to decide: it is of this node's own term, and
// the node follows. The loop hears of it all the same.
type inTurn struct {
	raftTransport
	raft atomic.Pointer[raft.Raft] // nil until it has started
	self raft.RPCHeader
	loop chan raft.RPC // to the main loop
	last chan raft.RPC // a heartbeat that has been answered, and that the loop has not heard of yet
	done <-chan struct{}
}

// takeTurns puts what comes in by a transport in order, until done is closed.
func takeTurns(t raftTransport, self raft.RPCHeader, done <-chan struct{}) *inTurn {
	return &inTurn{raftTransport: t, self: self, loop: make(chan raft.RPC), last: make(chan raft.RPC, 1), done: done}
}

// pass hands on what comes in.
func (t *inTurn) pass(r *raft.Raft, log raft.LogStore) {
	t.raft.Store(r)
	overlap := replica.Overlap{Raft: r, Log: log, Loop: t.loop, Done: t.done}
	for {
		select {
		case rpc := <-t.raftTransport.Consumer():
			overlap.Deliver(rpc)
		case rpc := <-t.last:
			overlap.Deliver(rpc)
		case <-t.done:
			return
		}
	}
}

// Consumer is where the main loop takes what comes in.
func (t *inTurn) Consumer() <-chan raft.RPC { return t.loop }

// SetHeartbeatHandler is how the library would take heartbeats beside its main loop.
func (t *inTurn) SetHeartbeatHandler(func(raft.RPC)) {
	t.raftTransport.SetHeartbeatHandler(t.heartbeat)
}

func (t *inTurn) heartbeat(rpc raft.RPC) {
	req, ok := rpc.Command.(*raft.AppendEntriesRequest)
	// The library stores a later term before it votes in it: a node that is in this term has elected nobody else since.
	if r := t.raft.Load(); ok && r != nil && r.State() == raft.Follower && r.CurrentTerm() == req.Term {
		rpc.Respond(&raft.AppendEntriesResponse{RPCHeader: t.self, Term: req.Term, LastLog: r.LastIndex(), Success: true}, nil)
		select {
		case t.last <- raft.RPC{Command: req, RespChan: make(chan raft.RPCResponse, 1)}:
		default: // one that waits says as much
		}
		return
	}
	select {
	case t.loop <- rpc:
	case <-t.done:
	}
}
