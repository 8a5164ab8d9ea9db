package cluster

import (
	"context"
	"errors"
	"time"

	"murder/cluster/consensus/commit"
	"murder/cluster/peer/identity"
	"murder/cluster/peer/outcome"
	"murder/fsm"
)

const (
	keepUpInterval = 500 * time.Millisecond
	seekAfter      = 2 * time.Second // without a leader
	snapshotAfter  = 256 << 20       // octets of entries
)

// keepUp does what every member does all the time: it keeps a link to the leader, tells the registry
// about this node, and notices when the copy is complete.
func (n *Node) keepUp(e *engine) {
	t := time.NewTicker(keepUpInterval)
	defer t.Stop()
	seen := time.Now()
	for {
		changed := n.leaderChange()
		ctx, cancel := context.WithTimeout(n.ctx, 5*time.Second)
		if _, ok := n.Leader(); ok {
			seen = time.Now()
			n.sought.Store(nil)
		} else {
			if e.identity.Role != identity.Coordinator {
				n.wg.Go(func() { restartIfEvicted(n, e.identity.ClusterID) })
			}
			if time.Since(seen) > seekAfter {
				n.seekLeader(ctx, e)
			}
		}
		reviewProbation(n, e)
		n.followLeader(ctx, e)
		n.copies.Judge(ctx)
		n.rememberJudgement(e)
		n.acks.Retain(e.feed.servers())
		n.adjustPacing(e)
		cancel()
		if e.identity.Role != identity.Coordinator && (n.replica.Diverged() || n.origin.lost.Load()) {
			n.beginAnew(e)
			return
		}
		_, renew := e.stores.DamagedSnapshots()
		if (renew || n.replica.Logged() > snapshotAfter) && n.synced.Load() && !n.spaceLow.Load() && n.replica.Doubted() == nil {
			// The library counts entries, and ours differ a thousandfold in size.
			if err := e.feed.keep(); err != nil && n.ctx.Err() == nil {
				n.log.Warn("snapshot failed", "err", err)
			}
		}
		select {
		case <-t.C:
		case <-changed:
		case <-n.ctx.Done():
			return
		}
	}
}

func (n *Node) followLeader(ctx context.Context, e *engine) {
	if n.leading.Load() == nil {
		l, err := n.leaderLink(ctx)
		if err != nil {
			n.noteRefusal(err)
			return
		}
		n.refusal.Store(nil)
		n.origin.ask(l, n.port.Epoch.Load(), n.log)
		if b := l.Last.Load(); b != nil && b.Leading && !n.synced.Load() {
			if own, _ := n.replica.Applied(); own >= b.Applied {
				n.synced.Store(true)
				n.log.Info("local map is complete", "index", own)
			}
		}
	}
	if err := n.announce(ctx, e); err != nil {
		var refused *commit.RefusedError
		if errors.As(err, &refused) && refused.Refusal == fsm.RefusedVersion {
			n.log.Error("stopping this node", "err", err)
			n.cfg.hooks.exit(outcome.ExitVersion, err.Error())
			return
		}
		n.noteRefusal(err)
		n.log.Debug("registering this node failed", "err", err)
		return
	}
	if !n.synced.Load() {
		return
	}
	n.pki.Maintain(ctx)
	n.rememberPeers(e)
	n.noteEpoch(epochOf(n.State()), n.cfg.NodeID)
	if n.cfg.GossipListen != "" && n.gossip.Load() == nil {
		keys, err := n.pki.GossipKeys(ctx)
		if err == nil {
			err = n.startGossip(e, keys)
		}
		if err != nil {
			n.log.Debug("cannot start gossip", "err", err)
		}
	}
}

// noteRefusal keeps the reason why other nodes do not want this one, and logs it once.
func (n *Node) noteRefusal(err error) {
	var f *outcome.Failure
	if !errors.As(err, &f) || f.Class != outcome.ClassRefused {
		return
	}
	if old := n.refusal.Swap(&f.Text); old == nil || *old != f.Text {
		n.log.Error("refused by the cluster", "err", f.Text)
	}
}

// keepIdentity changes what this node remembers for its next start.
func (n *Node) keepIdentity(e *engine, change func(*identity.Identity)) {
	n.mu.Lock()
	defer n.mu.Unlock()
	id := *e.identity
	change(&id)
	if err := id.Write(n.cfg.DataDir); err != nil {
		n.log.Warn("cannot save the cluster's membership", "err", err)
		return
	}
	e.identity.Peers, e.identity.ClusterVersion, e.identity.Epoch = id.Peers, id.ClusterVersion, id.Epoch
	e.identity.Damaged, e.identity.Diverged, e.identity.DivergedAt = id.Damaged, id.Diverged, id.DivergedAt
	e.identity.CloneOf, e.identity.ProbationEnds, e.identity.ClaimedBy = id.CloneOf, id.ProbationEnds, id.ClaimedBy
}
