package commit

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// Notifier tells other nodes at once what has been committed, where the library would do so with the next
// entries or when its commit timeout has passed. A node that waits for its own copy hears of the commit as
// soon as it holds the entry; all others a moment later, unless entries sent meanwhile have told them.
//
// What it sends is an ordinary request to append nothing: in this leader's term, after the entry at index I
// of term T, where I is committed. A receiver that does not hold that very entry refuses; one that does
// raises its commit index to I. Nothing is written to any disk.
//
// Why nobody can be told wrong, whatever has happened meanwhile:
//
//   - That the entry at I is committed, and T is its term, was true when this node's commit index was I,
//     and is true for ever; T is read from the log at I, so it is not this leader's own term if another
//     leader's entry is there. Logs that agree in (I, T) agree up to I.
//   - The request carries a term in which this node was elected, and otherwise does what the library's
//     own requests do however late they arrive: a receiver in a later term refuses it.
//   - The library sends the same request, between entries and at each commit timeout, so its receivers,
//     of any version, know it. Its own notes of what each peer holds are not touched: the answers are
//     read here alone, and only decide what is still to be told.
type Notifier struct {
	Commit func() uint64                      // this node's commit index
	TermOf func(index uint64) (uint64, error) // of an entry of this node's log
	Send   func(to raft.Server, term, index, indexTerm uint64) (accepted bool, err error)
	Spawn  func(func())
	Count  func()                          // counts
	Waits  func(node string, index uint64) // called by Now; may be nil

	mu    sync.Mutex
	leads uint64 // term of this node's reign, 0 without one
	term  uint64 // that hearers is about
	// peers are the nodes that this one sends entries to.
	peers  map[raft.ServerID]*peer
	latest uint64 // index that all are to hear of
	due    uint64 // index that all hear of when the timer fires, 0 while it is stopped
}

// peer is what is known about another node in one term.
type peer struct {
	server   raft.Server
	match    uint64 // it holds this node's log up to here
	notified uint64 // it knows that this much is committed
	carried  uint64 // what a request of the library's own under way tells it
	wanted   uint64 // what it shall know
	busy     bool   // a request of the teller's is under way
}

// notifyWithin is how long a commit may wait for entries that carry it to those who are not known to wait.
// It grows with the number of nodes, so that telling a hundred learners does not keep a leader busy.
func notifyWithin(nodes int) time.Duration {
	return max(2*time.Millisecond, time.Duration(nodes)*200*time.Microsecond)
}

// Begin and end frame a reign.
func (t *Notifier) Begin(term uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.leads, t.latest, t.due = term, 0, 0
}

func (t *Notifier) End() { t.Begin(0) }

func (t *Notifier) leadsIn(term uint64) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.leads == term && term != 0
}

// inStep reports whether a node is known to hold the log up to an index, and nothing behind it.
func (t *Notifier) inStep(node raft.ServerID, term, index uint64) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	h := t.peers[node]
	return h != nil && t.term == term && h.match == index
}

// Sending and sent note what the library's own requests tell.
func (t *Notifier) Sending(to raft.Server, req *raft.AppendEntriesRequest) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if req.Term > t.term {
		t.term = req.Term
		clear(t.peers)
	}
	if req.Term < t.term {
		return
	}
	h := t.peers[to.ID]
	if h == nil {
		if t.peers == nil {
			t.peers = make(map[raft.ServerID]*peer)
		}
		h = &peer{}
		t.peers[to.ID] = h
	}
	h.server = to
	h.carried = min(req.LeaderCommitIndex, LastOf(req))
}

func (t *Notifier) Sent(to raft.ServerID, req *raft.AppendEntriesRequest, accepted bool, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	h := t.peers[to]
	if h == nil || req.Term != t.term {
		return
	}
	carried := h.carried
	h.carried = 0
	switch {
	case err != nil:
	case accepted:
		h.match, h.notified = max(h.match, LastOf(req)), max(h.notified, carried)
	default: // it has lost some of its log, as a learner does that starts again
		h.match, h.notified = 0, 0
	}
	t.consider(h)
}

func LastOf(req *raft.AppendEntriesRequest) uint64 {
	return req.PrevLogEntry + uint64(len(req.Entries))
}

// Now tells one node of an index that is committed: it waits for that.
func (t *Notifier) Now(node string, index uint64) {
	if t.Waits != nil {
		t.Waits(node, index)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if h := t.peers[raft.ServerID(node)]; h != nil {
		h.wanted = max(h.wanted, index)
		t.consider(h)
	}
}

// Soon makes sure that all hear of an index that is committed.
func (t *Notifier) Soon(index uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.latest = max(t.latest, index)
	t.arm()
}

func (t *Notifier) arm() {
	if t.due == 0 && t.leads != 0 && len(t.peers) > 0 {
		t.due = t.latest
		time.AfterFunc(notifyWithin(len(t.peers)), t.notifyAll)
	}
}

func (t *Notifier) notifyAll() {
	t.mu.Lock()
	defer t.mu.Unlock()
	due := t.due
	t.due = 0
	for _, h := range t.peers {
		h.wanted = max(h.wanted, due)
		t.consider(h)
	}
	if t.latest > due {
		t.arm()
	}
}

// consider is called with mu held when something has changed.
func (t *Notifier) consider(h *peer) {
	if t.leads != 0 && t.leads == t.term && !h.busy && h.lacks() {
		h.busy = true
		term := t.term // the new goroutine starts without the lock
		t.Spawn(func() { t.notify(h, term) })
	}
}

// lacks reports whether a node shall know something that it does not, and that nothing else tells it.
func (h *peer) lacks() bool {
	return h.wanted > h.notified && h.wanted > h.carried && h.wanted <= h.match
}

func (t *Notifier) notify(h *peer, term uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for t.leads == term && t.term == term && h.lacks() {
		index, to := min(t.Commit(), h.match), h.server
		t.mu.Unlock()
		indexTerm, err := t.TermOf(index)
		accepted := false
		if err == nil {
			accepted, err = t.Send(to, term, index, indexTerm)
			t.Count()
		}
		t.mu.Lock()
		switch {
		case err != nil:
			h.wanted = 0 // it is out of reach, and hears of it when it is sent entries again
		case accepted:
			h.notified = max(h.notified, index)
		default:
			h.match, h.notified = 0, 0
		}
	}
	h.busy = false
}
