package commit

import (
	"sync"

	"github.com/hashicorp/raft"
)

// Ahead sends entries to the other voters while this leader writes them to its own disk. The library begins to send
// when it has written, so that a lone write would wait for the flushes of two disks, one after the other.
//
// Why nothing is decided too soon: the library knows nothing of it. It counts this node when its own disk has the
// entries, as ever. What a voter has answered ahead is kept until the library sends it the same entries, and is then
// the answer: the voter has flushed them, and its log agrees with this one up to there. All else is sent as if nothing
// had been said.
//
// A leader that fails before its own disk has the entries leaves them with voters that may keep or drop them, as any
// entry that is not decided. It cannot give their place to others in the same term: it would have to be elected again,
// and that is a later one (Ongaro: Consensus, section 10.2.1).
type Ahead struct {
	raft.LogStore
	Notifier *Notifier
	// Request returns what all requests of this leader have in common, and the voters besides this node.
	Request func() (raft.AppendEntriesRequest, []raft.Server)
	Send    func(to raft.Server, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error

	mu    sync.Mutex
	peers map[raft.ServerID]*early
}

// early is what is known of a voter from requests that were sent ahead.
type early struct {
	term, held uint64                      // it has said that it holds this log up to held, and the library has not asked
	said       *raft.AppendEntriesResponse // its words
	ahead      chan struct{}               // closed when a request under way has been answered, or not; nil without one
	in         uint64                      // its term
	under      int                         // requests of the library's under way
}

// The library sends no more at a time.
const (
	maxAhead       = 64 // entries
	maxAheadOctets = 1 << 20
)

func (a *Ahead) peer(id raft.ServerID) *early {
	p := a.peers[id]
	if p == nil {
		if a.peers == nil {
			a.peers = make(map[raft.ServerID]*early)
		}
		p = &early{}
		a.peers[id] = p
	}
	return p
}

// begin notes a request that is sent ahead, unless another is under way to the same voter.
func (a *Ahead) begin(to raft.ServerID, term uint64) (p *early, ok bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if p = a.peer(to); p.ahead != nil || p.under > 0 {
		return nil, false
	}
	p.ahead, p.in = make(chan struct{}), term
	return p, true
}

// end notes its answer.
func (a *Ahead) end(p *early, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse, err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	p.held = 0
	if err == nil && resp.Success && resp.Term == req.Term {
		p.term, p.held, p.said = req.Term, LastOf(req), resp
	}
	close(p.ahead)
	p.ahead = nil
}

// StoreLog implements raft.LogStore.
func (a *Ahead) StoreLog(log *raft.Log) error { return a.StoreLogs([]*raft.Log{log}) }

// StoreLogs implements raft.LogStore.
func (a *Ahead) StoreLogs(logs []*raft.Log) error {
	a.send(logs)
	return a.LogStore.StoreLogs(logs)
}

// send sends what this node is about to write in its own term to the voters that hold all before it.
func (a *Ahead) send(logs []*raft.Log) {
	if len(logs) > maxAhead || !a.Notifier.leadsIn(logs[0].Term) {
		return
	}
	octets := 0
	for _, l := range logs {
		octets += len(l.Data)
		if l.Type != raft.LogCommand || octets > maxAheadOctets { // changes of the voters take the library's own way
			return
		}
	}
	var before raft.Log
	if a.GetLog(logs[0].Index-1, &before) != nil {
		return
	}
	req, voters := a.Request()
	req.Term, req.PrevLogEntry, req.PrevLogTerm, req.Entries = logs[0].Term, before.Index, before.Term, logs
	for _, v := range voters {
		if !a.Notifier.inStep(v.ID, req.Term, before.Index) {
			continue
		}
		if p, ok := a.begin(v.ID, req.Term); ok {
			a.Notifier.Spawn(func() {
				req, resp := req, &raft.AppendEntriesResponse{}
				a.end(p, &req, resp, a.Send(v, &req, resp))
			})
		}
	}
}

// Through takes a request of the library's to a node: by send, unless it has been answered ahead.
func (a *Ahead) Through(to raft.ServerID, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse, send func() error) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	p := a.peer(to)
	for {
		if len(req.Entries) > 0 && p.term == req.Term && LastOf(req) <= p.held {
			*resp = *p.said
			return nil
		}
		under := p.ahead
		if under == nil || p.in != req.Term { // what hangs since an earlier term holds up nothing
			break
		}
		a.mu.Unlock()
		<-under
		a.mu.Lock()
	}
	// From here on the library finds out by itself what the node holds: it may have lost its log.
	p.held = 0
	p.under++
	a.mu.Unlock()
	err := send()
	a.mu.Lock()
	p.under--
	return err
}
