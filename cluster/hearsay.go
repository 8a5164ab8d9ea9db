package cluster

import (
	"fmt"
	"io"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"murder/fsm"
)

// A later Raft term deposes a leader, and a later epoch stops it. Neither can be verified, so a frontend or agent
// could report one to each leader in turn, and prevent its own removal.

// maxTermsBehind is how many terms a recovered coordinator may have missed, which only its learners remember.
const maxTermsBehind = 8

// termGuard turns a learner's report of a later term into a transport error. That is safe, because it equals a lost
// response, and a leader needs the voters to commit anything.
type termGuard struct {
	raftTransport
	state func() *fsm.View
	first atomic.Uint64 // the first term in which this process has led
}

func (g *termGuard) AppendEntries(id raft.ServerID, addr raft.ServerAddress,
	req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	if err := g.raftTransport.AppendEntries(id, addr, req, resp); err != nil {
		return err
	}
	return g.check(id, req.Term, resp.Term)
}

func (g *termGuard) InstallSnapshot(id raft.ServerID, addr raft.ServerAddress,
	req *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader) error {
	if err := g.raftTransport.InstallSnapshot(id, addr, req, resp, data); err != nil {
		return err
	}
	return g.check(id, req.Term, resp.Term)
}

func (g *termGuard) check(id raft.ServerID, own, reported uint64) error {
	g.first.CompareAndSwap(0, own)
	if reported <= max(own, g.first.Load()+maxTermsBehind) {
		return nil
	}
	if rec, known := g.state().Node(string(id)); !known || rec.Role == fsm.RoleCoordinator {
		return nil
	}
	return fmt.Errorf("node %s reports term %d to the leader of term %d: if this persists, restart it", id, reported, own)
}

// epochReports has the epoch in each learner's latest greeting.
type epochReports struct {
	mu     sync.Mutex
	byNode map[string]uint64
}

// add reports whether most learners, and at least two, are in that epoch.
func (e *epochReports) add(v *fsm.View, node string, epoch uint64) (confirmed bool) {
	e.mu.Lock()
	defer e.mu.Unlock()

	learners, agreeing := map[string]uint64{}, 0
	for rec := range v.Nodes {
		if rec.Role == fsm.RoleCoordinator {
			continue
		}
		learners[rec.ID] = e.byNode[rec.ID]
		if rec.ID == node {
			learners[node] = epoch
		}
		if learners[rec.ID] == epoch {
			agreeing++
		}
	}
	e.byNode = learners
	return agreeing >= 2 && 2*agreeing > len(learners)
}

// learnerEpochs returns the port's MeetLearner. It still stops a leader that was left out of a recovery, and reaches
// only the learners.
func learnerEpochs(n *Node) func(epoch uint64, node string) {
	var reports epochReports
	return func(epoch uint64, node string) {
		if epoch <= n.port.Epoch.Load() || !n.coordinatedBefore(epoch) {
			return
		}
		confirmed := reports.add(n.State(), node, epoch)
		if confirmed {
			n.noteEpoch(epoch, node)
		}
	}
}
