package cluster

import (
	"cmp"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"murder/fsm"
)

// A learner costs the leader one TLS round trip per request, whatever the request holds. The library has one request in
// flight per peer, so returning late from AppendEntries makes it batch entries and send fewer heartbeats. The intervals
// grow with the number of learners, which keeps the leader's request rate constant up to maxPaced of them.
const (
	unpacedLearners = 10
	maxPaced        = 200
	entriesPace     = 1250 * time.Microsecond // per learner
	heartbeatPace   = 5 * time.Millisecond    // per learner

	// pacedTimeout is added to the heartbeat timeout of a learner that may be paced. It delays only the report that there
	// is no leader: a new leader announces itself at once.
	pacedTimeout = 5 * maxPaced * heartbeatPace / 2
)

// pacer slows down the leader's requests to learners. It never delays a request, only the return from one.
type pacer struct {
	learners atomic.Int64

	mu    sync.Mutex
	peers map[raft.ServerID]*pacedPeer // frontends and agents; never a coordinator, which may be catching up to vote
}

// pacedPeer is what a learner has confirmed. pacer.mu guards it.
type pacedPeer struct {
	term, last, commit uint64
	confirmed          time.Time // zero if the next request must be sent
	wanted             uint64    // the index that it waits for
	wake               chan struct{}
}

// adjustPacing follows the number of learners: on the leader's side and on the learner's.
func (n *Node) adjustPacing(e *engine) {
	servers, state := e.feed.servers(), n.State()
	var learners []raft.ServerID
	self := false
	for _, s := range servers {
		if rec, ok := state.Node(string(s.ID)); ok && rec.Role != fsm.RoleCoordinator {
			learners = append(learners, s.ID)
			self = self || rec.ID == n.cfg.NodeID
		}
	}
	count := cmp.Or(n.cfg.hooks.pacedAs, len(learners))
	if count <= unpacedLearners {
		learners = nil
	}
	if !self {
		n.pacer.follow(learners, count)
		return
	}
	// The leader may begin first, but its first intervals are far below the normal timeout.
	timeout := n.timing.heartbeat
	if learners != nil {
		timeout += pacedTimeout
	}
	if rc := e.raft.ReloadableConfig(); rc.HeartbeatTimeout != timeout {
		rc.HeartbeatTimeout, rc.ElectionTimeout = timeout, timeout
		if err := e.raft.ReloadConfig(rc); err != nil {
			n.log.Warn("changing the heartbeat timeout failed", "err", err)
		}
	}
}

// follow sets the learners to pace, at the intervals for count of them.
func (p *pacer) follow(learners []raft.ServerID, count int) {
	p.learners.Store(int64(min(count, maxPaced)))
	p.mu.Lock()
	defer p.mu.Unlock()
	peers := make(map[raft.ServerID]*pacedPeer, len(learners))
	for _, id := range learners {
		if peers[id] = p.peers[id]; peers[id] == nil {
			peers[id] = &pacedPeer{wake: make(chan struct{}, 1)}
		}
	}
	p.peers = peers
}

func (p *pacer) interval(perLearner time.Duration) time.Duration {
	return time.Duration(p.learners.Load()) * perLearner
}

// hurry ends the pause of a learner that waits for an index. It may have restarted, so its next request is sent too.
func (p *pacer) hurry(node string, index uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	peer := p.peers[raft.ServerID(node)]
	if peer == nil {
		return
	}
	peer.wanted, peer.confirmed = max(peer.wanted, index), time.Time{}
	if index > peer.last {
		select {
		case peer.wake <- struct{}{}:
		default:
		}
	}
}

// redundant reports whether a learner has lately confirmed all that an empty request would tell it.
func (p *pacer) redundant(id raft.ServerID, req *raft.AppendEntriesRequest) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	peer := p.peers[id]
	return peer != nil && len(req.Entries) == 0 && peer.term == req.Term && peer.last == req.PrevLogEntry &&
		peer.commit == req.LeaderCommitIndex && time.Since(peer.confirmed) < 2*p.interval(heartbeatPace)
}

// afterEntries records the outcome of a request, and pauses unless the learner is behind or waits.
func (p *pacer) afterEntries(done <-chan struct{}, id raft.ServerID, req *raft.AppendEntriesRequest, accepted, full bool) {
	p.mu.Lock()
	peer := p.peers[id]
	if peer == nil {
		p.mu.Unlock()
		return
	}
	peer.last, peer.confirmed = 0, time.Time{}
	if accepted {
		peer.term, peer.last, peer.commit = req.Term, req.PrevLogEntry+uint64(len(req.Entries)), req.LeaderCommitIndex
		peer.confirmed = time.Now()
	}
	waits := peer.wanted > peer.last
	select {
	case <-peer.wake: // superseded by waits
	default:
	}
	p.mu.Unlock()
	if accepted && !full && !waits && len(req.Entries) > 0 {
		untilTick(p.interval(entriesPace), peer.wake, done)
	}
}

// afterHeartbeat pauses unless the learner failed to respond.
func (p *pacer) afterHeartbeat(done <-chan struct{}, id raft.ServerID, accepted bool) {
	p.mu.Lock()
	peer := p.peers[id]
	if peer != nil && !accepted {
		peer.confirmed = time.Time{}
	}
	p.mu.Unlock()
	if peer != nil && accepted {
		untilTick(p.interval(heartbeatPace), nil, done)
	}
}

// untilTick waits for the next multiple of an interval, so that the process wakes once for all learners.
func untilTick(interval time.Duration, wake, done <-chan struct{}) {
	if interval == 0 {
		return
	}
	select {
	case <-time.After(interval - time.Duration(time.Now().UnixNano())%interval):
	case <-wake:
	case <-done:
	}
}
