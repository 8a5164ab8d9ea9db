package cluster

import (
	"errors"
	"fmt"
	"log/slog"
	"strconv"
	"sync/atomic"

	"murder/cluster/peer/identity"
	"murder/cluster/peer/outcome"
	"murder/cluster/peer/transport"
	"murder/fsm"
)

// The epoch of a cluster rises when it is recovered from a lost quorum (recover.go). What was left out then
// may still exist, and together be a majority of what it remembers: it could elect a leader, and by raft's
// rules everybody else would have to follow it and forget what was written since. So:
//
//   - A raft connection carries the dialler's epoch in the name of its protocol, and a node takes none of an
//     epoch before its own. A later one it takes over: it has slept through a recovery.
//   - A coordinator with a log that meets a later epoch (see hearsay.go) was left out. It keeps its own epoch,
//     because it could still be elected, and stops if it leads.
//   - A frontend or an agent may have heard more than the coordinator that was recovered. It calls its copy current
//     only when the leader says that the new epoch has all of it; if not, it throws the copy away and begins anew.
//
// A node's epoch is what its copy says, or what it has heard of, and survives restarts.

// epochOf is what a copy says.
func epochOf(v *fsm.View) uint64 {
	epoch, _ := strconv.ParseUint(v.Setting(fsm.SettingEpoch), 10, 64)
	return epoch
}

// noteEpoch takes over a later epoch that this node has learnt of from its copy or from a member.
func (n *Node) noteEpoch(epoch uint64, from string) {
	for {
		own := n.port.Epoch.Load()
		if epoch <= own {
			return
		}
		if n.coordinatedBefore(epoch) {
			if n.leading.Load() != nil {
				n.leftOut(epoch, from)
			}
			return
		}
		if !n.port.Epoch.CompareAndSwap(own, epoch) {
			continue
		}
		if e := n.engine.Load(); e != nil && from != n.cfg.NodeID {
			applied, _ := n.replica.Applied()
			n.origin.doubt(e.identity.Role, own, applied)
		}
		n.acks.Forget() // what was acknowledged may be gone
		n.log.Warn("the cluster was recovered from a lost quorum", "epoch", epoch, "peer", from)
		if e := n.engine.Load(); e != nil {
			n.keepIdentity(e, func(id *identity.Identity) { id.Epoch = epoch })
			n.port.Sever() // who is of an epoch before does not come back
			e.trans.CloseStreams()
		}
		return
	}
}

// coordinatedBefore reports whether this node is a coordinator whose log predates an epoch. A recovery removes all other
// coordinators, and one that joins afterwards learns the epoch before it gets its first entry.
func (n *Node) coordinatedBefore(epoch uint64) bool {
	e := n.engine.Load()
	return e != nil && e.identity.Role == identity.Coordinator && len(e.feed.servers()) > 0 && epochOf(n.State()) < epoch
}

// provenance is what a learner knows of the entries behind its copy, once it has met a later epoch.
type provenance struct {
	before atomic.Pointer[copyBefore] // nil: nothing speaks against it
	lost   atomic.Bool
}

type copyBefore struct{ epoch, applied uint64 }

// errUnproven is no refusal: the leader tells soon.
var errUnproven = errors.New("the cluster was recovered, and this copy of the map may have entries that the cluster lost")

// doubt is told of a later epoch, with the one that the copy is of and how far it is.
func (p *provenance) doubt(role identity.Role, epoch, applied uint64) {
	if applied > 0 && role != identity.Coordinator {
		p.before.CompareAndSwap(nil, &copyBefore{epoch, applied})
	}
}

// ask compares the copy with what the leader says of an epoch. What differs in the entries that both have is found by the
// checkpoint that follows a recovery.
func (p *provenance) ask(leader *transport.Link, epoch uint64, log *slog.Logger) {
	before := p.before.Load()
	switch {
	case before == nil || leader.Epoch < epoch:
	case before.epoch+1 == leader.Epoch && before.applied <= leader.RecoveredAt:
		p.before.Store(nil)
	case !p.lost.Swap(true):
		log.Error("this copy of the map may have entries that the cluster lost when it was recovered", "epoch", leader.Epoch,
			"index", before.applied, "recovered_at", leader.RecoveredAt)
	}
}

// leftOut ends a leader that the rest of the cluster has gone on without.
func (n *Node) leftOut(epoch uint64, by string) {
	reason := fmt.Sprintf("node %s reports that the cluster was recovered without this coordinator (epoch %d, here %d): empty the data directory and join this node again", by, epoch, n.port.Epoch.Load())
	n.log.Error("stopping this node", "err", reason)
	n.cfg.hooks.exit(outcome.ExitCorrupt, reason)
}
