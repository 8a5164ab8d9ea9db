// Package election starts an election at once when the leader's process has exited, instead of waiting for Raft's timeouts.
package election

import (
	"cmp"
	"context"
	"strconv"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"murder/cluster/consensus/lead"
	"murder/cluster/peer/identity"
	"murder/cluster/peer/transport"
	"murder/cluster/service"
	"murder/fsm"
)

// Raft by itself waits for a silent leader to be given up twice, by the candidate and by who is to vote for
// it, which takes more than a second. That the leader's process has ended can be known at once: its
// connections break, and its machine refuses new ones. Then a voter stands in.
//
// How: it acts on the request that a leader sends who hands over, here from the node to itself. That is an
// election timeout come early, which raft allows at any time: who wins is decided by terms, logs and votes
// on disk as in any other election. No read depends on a lease (commit/read_index.go), so nothing else rests on a
// leader's being left alone. What could be lost by standing in at the wrong moment is a leader that works,
// and some milliseconds with it; these keep it from happening:
//
//   - A majority of the voters must find the leader's port refused and their link to it broken. A voter that
//     alone is cut off, by a fault in one direction or a firewall, stands in for nobody.
//   - A process that was stopped, hangs, or is too busy still has its port open: the kernel takes the
//     connection. So has one that was started again, or another program at the same port. A machine or a
//     network that is gone refuses nothing. All these take raft's own time.
//   - One voter stands in, not all: the others that agree yield to it, and do not stand in for a while. A voter
//     yields only to one whose log is as long as its own, for no other could win, and of two with equal logs to
//     the one that is no tie-breaker, or else comes first by its id.
//   - A node stands in once in two seconds at most, so that terms cannot run away whatever else is wrong.
//   - Learners, nodes that drain, and those whose copy is known to be wrong never do.
const (
	standInStep  = 150 * time.Millisecond // for the one before to win its election
	standInTurns = 3
	askGoneLimit = 300 * time.Millisecond
	refusalPause = 20 * time.Millisecond // the connections of a process that ends may close before its port
	refusalTries = 4
)

// retryInterval is how long the watcher waits for a new leader, or for the link to come back, before it looks again.
const retryInterval = 500 * time.Millisecond

// Node is what the watcher needs of a node besides its service.Host.
type Node struct {
	Raft func() *raft.Raft // nil until the node is a member
	// Leader returns the known leader, if any. LeaderChanged returns a channel that is closed at the next change.
	Leader        func() (id, addr string)
	LeaderChanged func() <-chan struct{}
	// Refuses reports whether connections to an address are refused.
	Refuses func(ctx context.Context, addr string) bool
	// Unfit reports whether this node must not be a candidate now.
	Unfit func() bool
	// TieBreaker lets any other voter with an equal log go first.
	TieBreaker bool
	// Stand makes this node a candidate in place of a leader.
	Stand func(leader string)
}

// Watcher watches one coordinator's link to the leader.
type Watcher struct {
	host  *service.Host
	node  Node
	yield yielding
}

var callName = service.Method[goneRequest, goneAnswer]{Name: "leader-gone", Access: service.Coordinators}

// New registers the election service.
func New(h *service.Host, n Node) *Watcher {
	w := &Watcher{host: h, node: n}
	s := service.Service{Name: "election", Core: true, Calls: []service.Call{callName.Handle(w.mayStandIn)}}
	if h.Role == identity.Coordinator {
		s.Run = w.watchLeaderLink
	}
	h.Register(s)
	return w
}

// watchLeaderLink stands in when the link to the leader breaks, or cannot be made, because the leader's process
// has ended.
func (w *Watcher) watchLeaderLink(ctx context.Context) {
	for ctx.Err() == nil {
		changed := w.node.LeaderChanged()
		leader, addr := w.node.Leader()
		if leader != "" && leader != w.host.ID {
			dialing, cancel := context.WithTimeout(ctx, transport.DialLimit)
			l, err := w.host.Links.Get(dialing, leader, addr)
			cancel()
			if err == nil {
				select {
				case <-l.Done:
				case <-changed:
					continue
				case <-ctx.Done():
					return
				}
			}
			w.StandIn(ctx, leader)
		}
		select { // who leads next comes to be known, or the link comes back
		case <-changed:
		case <-ctx.Done():
		case <-time.After(retryInterval):
		}
	}
}

// StandIn makes this node a candidate if it is the one to stand in for a leader whose link has broken.
func (w *Watcher) StandIn(ctx context.Context, leader string) {
	for range standInTurns {
		term := w.node.Raft().CurrentTerm()
		own, gone := w.leaderGone(ctx, leader)
		if !gone || own.Unfit || w.node.Raft().State() != raft.Follower {
			return
		}
		if w.node.Raft().CurrentTerm() == term && w.othersYield(ctx, goneRequest{leader, term, own}) && w.yield.stand(time.Now(), term) {
			w.node.Stand(leader)
			return
		}
		select { // for the one that comes before to win its election
		case <-time.After(standInStep):
		case <-ctx.Done():
			return
		}
	}
}

// goneRequest asks a voter whether it has lost the leader of a term too, and lets another stand in.
type goneRequest struct {
	Leader string   `json:"leader"`
	Term   uint64   `json:"term"`
	Log    voterLog `json:"log"`
}

type goneAnswer struct {
	Yields bool `json:"yields"`
}

// voterLog is how far a voter's log goes, and whether it shall not stand in: it drains, its copy is wrong, or it
// has done so lately.
type voterLog struct {
	Node       string `json:"node"`
	LastTerm   uint64 `json:"last_term"`
	LastIndex  uint64 `json:"last_index"`
	Unfit      bool   `json:"unfit"`
	TieBreaker bool   `json:"tie_breaker,omitempty"`
}

// before reports whether a voter shall rather stand in than another. Of two, one comes before the other.
func (l voterLog) before(o voterLog) bool {
	if l.Unfit != o.Unfit {
		return o.Unfit
	}
	if order := cmp.Or(cmp.Compare(o.LastTerm, l.LastTerm), cmp.Compare(o.LastIndex, l.LastIndex)); order != 0 {
		return order < 0
	}
	if l.TieBreaker != o.TieBreaker {
		return o.TieBreaker
	}
	return l.Node < o.Node
}

// yielding keeps a voter from standing in and letting another do so at the same time.
type yielding struct {
	mu                sync.Mutex
	yielded, standing time.Time
	term              uint64 // in which it last stood in
}

// to lets another stand in, unless this node does so itself. On a slow disk, leaving the term can take longer than standInStep.
func (y *yielding) to(now time.Time, term uint64) bool {
	y.mu.Lock()
	defer y.mu.Unlock()
	if now.Sub(y.standing) < standInStep || term == y.term {
		return false
	}
	y.yielded = now
	return true
}

// stand lets this node stand in, unless it has just let another.
func (y *yielding) stand(now time.Time, term uint64) bool {
	y.mu.Lock()
	defer y.mu.Unlock()
	if now.Sub(y.yielded) < standInStep {
		return false
	}
	y.standing, y.term = now, term
	return true
}

// leaderGone reports whether the process of a leader has ended as far as this node can tell, and how far this
// node's own log goes.
func (w *Watcher) leaderGone(ctx context.Context, leader string) (voterLog, bool) {
	var addr string
	for _, s := range lead.Servers(w.node.Raft()) {
		if string(s.ID) == leader {
			addr = string(s.Address)
		}
	}
	for range refusalTries {
		if id, _ := w.node.Leader(); id != "" && id != leader || addr == "" {
			return voterLog{}, false
		}
		if l := w.host.Links.Peek(leader); (l == nil || !l.Alive()) && w.node.Refuses(ctx, addr) {
			return w.voterLog(ctx), true
		}
		select {
		case <-time.After(refusalPause):
		case <-ctx.Done():
			return voterLog{}, false
		}
	}
	return voterLog{}, false
}

func (w *Watcher) voterLog(ctx context.Context) voterLog {
	// What the leader sent last may be on its way to the disk. The library answers this question, of which only
	// the time of the answer is of interest, when it has done with that; not at all if it stops just then.
	ctx, cancel := context.WithTimeout(ctx, askGoneLimit)
	defer cancel()
	for range 2 {
		_ = lead.Await(ctx, w.node.Raft().VerifyLeader())
	}
	busy := ctx.Err() != nil
	stats := w.node.Raft().Stats() // the only place where the library tells the term
	term, _ := strconv.ParseUint(stats["last_log_term"], 10, 64)
	index, _ := strconv.ParseUint(stats["last_log_index"], 10, 64)
	return voterLog{Node: w.host.ID, LastTerm: term, LastIndex: index, Unfit: busy || w.node.Unfit(), TieBreaker: w.node.TieBreaker}
}

// mayStandIn answers another voter's request.
func (w *Watcher) mayStandIn(ctx context.Context, _ identity.Member, req goneRequest) (goneAnswer, error) {
	if w.node.Raft() == nil {
		return goneAnswer{}, nil
	}
	own, gone := w.leaderGone(ctx, req.Leader)
	return goneAnswer{gone && w.node.Raft().CurrentTerm() == req.Term && req.Log.before(own) && w.yield.to(time.Now(), req.Term)}, nil
}

// othersYield reports whether a majority of the voters, this node among them, lets it stand in.
func (w *Watcher) othersYield(ctx context.Context, req goneRequest) bool {
	ctx, cancel := context.WithTimeout(ctx, askGoneLimit)
	defer cancel()
	voters := lead.Voters(w.node.Raft())
	need, votes := len(voters)/2+1, false
	var others []fsm.Node
	for _, s := range voters {
		switch id := string(s.ID); id {
		case req.Leader:
		case w.host.ID:
			need, votes = need-1, true
		default:
			others = append(others, fsm.Node{ID: id, Address: string(s.Address)})
		}
	}

	for r := range callName.Each(ctx, w.host, others, req) {
		if r.Err == nil && r.Out.Yields {
			need--
		}
		if need == 0 {
			break
		}
	}
	return votes && need == 0
}
