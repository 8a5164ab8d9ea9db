// Package rollback lets a leader detect a voter whose data directory was restored to an older state.
package rollback

import (
	"context"
	"fmt"
	"slices"
	"sync"

	"github.com/hashicorp/raft"

	"murder/cluster/consensus/commit"
	"murder/cluster/consensus/lead"
	"murder/cluster/peer/outcome"
	"murder/cluster/service"
	"murder/fsm"
)

// Detector remembers what voters have acknowledged.
//
// A voter that is set back to an older data directory, by a snapshot of its machine or a backup of its disk, has
// forgotten entries that it promised to keep, and votes that it gave. What was decided with its help may then be
// held by too few. A leader therefore remembers what each voter has acknowledged, and compares it with where the
// voter says that its log ends. The voter is told, and ends; it does not start again with these files.
//
// That is as much as can be seen: who leads remembers only what it was told itself, since it was started.
type Detector struct {
	host *service.Host
	raft func() *raft.Raft

	mu   sync.Mutex
	of   map[string]ack
	lost map[string]string // voters that have come back with less: what to tell the operator
}

// New returns a node's detector. ownRaft returns nil until the node is a member.
func New(h *service.Host, ownRaft func() *raft.Raft) *Detector {
	return &Detector{host: h, raft: ownRaft}
}

// Call carries a Notice.
var Call = service.Method[Notice, service.None]{Name: "lost", Access: service.Coordinators}

const lostHint = "run murderctl node remove for it, move its data directory away, and join it again"

type ack struct {
	term, index uint64 // all that was acknowledged in this term
	committed   uint64 // and what must be there in every later one
}

// Floor is where the log of a node must not end before, for one who asks it now as the leader of a term.
func (a *Detector) Floor(node string, term uint64) uint64 {
	a.mu.Lock()
	defer a.mu.Unlock()
	k := a.of[node]
	if k.term == term {
		return max(k.index, k.committed)
	}
	return k.committed
}

func (a *Detector) note(node string, term, index, committed uint64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.of == nil {
		a.of = make(map[string]ack)
	}
	k := a.of[node]
	if term > k.term {
		k.term, k.index = term, 0
	}
	if term == k.term {
		k.index = max(k.index, index)
	}
	k.committed = max(k.committed, min(index, committed))
	a.of[node] = k
}

// Retain forgets all but the nodes that vote: who is taken in again begins with nothing.
func (a *Detector) Retain(servers []raft.Server) {
	a.mu.Lock()
	defer a.mu.Unlock()
	votes := func(id string) bool {
		return slices.ContainsFunc(servers, func(s raft.Server) bool { return string(s.ID) == id && s.Suffrage == raft.Voter })
	}
	for id := range a.of {
		if !votes(id) {
			delete(a.of, id)
		}
	}
	for id := range a.lost {
		if !votes(id) {
			delete(a.lost, id)
		}
	}
}

// Drop forgets a server that this leader takes out.
func (a *Detector) Drop(id raft.ServerID) {
	a.mu.Lock()
	defer a.mu.Unlock()
	delete(a.of, string(id))
	delete(a.lost, string(id))
}

// Forget discards everything, after a recovery in which acknowledged entries may have been lost.
func (a *Detector) Forget() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.of, a.lost = nil, nil
}

// flag notes that a voter has lost entries, and reports whether that is news.
func (a *Detector) flag(node, what string) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.lost[node] != "" {
		return false
	}
	if a.lost == nil {
		a.lost = make(map[string]string)
	}
	a.lost[node] = what
	return true
}

// Flagged says what a voter has lost, "" if nothing is known.
func (a *Detector) Flagged(node string) string {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.lost[node]
}

// Notice tells a voter that its log ended before what it had acknowledged to the node that asks.
type Notice struct {
	Last  uint64 `json:"last"`
	Acked uint64 `json:"acked"`
}

// Answered looks at a voter's answer to a request that was sent when its log had to reach floor. The voter says
// where its log ended before it took the request, and, by its term, that nobody else has told it to cut its log.
func (a *Detector) Answered(to raft.Server, floor uint64, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) {
	id := string(to.ID)
	r := a.raft()
	if r == nil || !slices.ContainsFunc(lead.Voters(r), func(s raft.Server) bool { return s.ID == to.ID }) {
		return // one that has been taken out answers late; by the same name it may come back with nothing
	}
	floor = min(floor, a.Floor(id, req.Term)) // it may have been taken out and in since
	if resp.Term == req.Term && resp.LastLog < floor {
		what := fmt.Sprintf("it restarted with a log that ends at entry %d, but it had acknowledged entry %d", resp.LastLog, floor)
		if a.flag(id, what+": "+lostHint) {
			a.host.Log.Error("voter has lost entries", "peer", id, "err", what, "hint", lostHint)
			a.host.Go(func(ctx context.Context) { a.tellLost(ctx, to, Notice{resp.LastLog, floor}) })
		}
	}
	if resp.Success {
		a.note(id, req.Term, commit.LastOf(req), req.LeaderCommitIndex)
	}
}

func (a *Detector) tellLost(ctx context.Context, to raft.Server, req Notice) {
	for failures := 0; a.Flagged(string(to.ID)) != "" && failures < 10; failures++ {
		calling, cancel := context.WithTimeout(ctx, service.CallTimeout)
		_, err := Call.Call(calling, a.host, fsm.Node{ID: string(to.ID), Address: string(to.Address)}, req)
		cancel()
		if err == nil || outcome.ClassOf(err) == outcome.ClassRefused || ctx.Err() != nil {
			return
		}
		if a.host.Pause(ctx, failures) != nil {
			return
		}
	}
}
