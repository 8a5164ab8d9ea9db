package cluster

import (
	"context"
	"fmt"
	"path/filepath"
	"sync"
	"time"

	"murder/cluster/consensus/lead"
	"murder/cluster/members/membership"
	"murder/cluster/service"
)

// watchLeadership begins and ends terms. It always drains the library's channel, which holds only
// the latest change: each true is a new term.
func (n *Node) watchLeadership(e *engine) {
	var wg sync.WaitGroup
	end := func() {}
	defer func() { end(); wg.Wait() }()
	for {
		select {
		case leads := <-e.raft.LeaderCh():
			end()
			wg.Wait()
			n.notifyLeaderChanged()
			if !leads {
				end = func() {}
				continue
			}
			ctx, cancel := context.WithCancel(n.ctx)
			end = cancel
			wg.Go(func() { n.lead(ctx, e) })
		case <-n.ctx.Done():
			return
		}
	}
}

// lead does the work of one term until ctx ends. A leader that cannot begin its work steps down.
func (n *Node) lead(ctx context.Context, e *engine) {
	for ctx.Err() == nil {
		err := n.leadOnce(ctx, e)
		if ctx.Err() != nil {
			return
		}
		n.log.Error("leader tasks failed; stepping down", "err", err)
		if err := n.transferTo(ctx, ""); err != nil && ctx.Err() == nil {
			n.log.Warn("stepping down failed", "err", err) // alone, or nobody is ready: try once more
		}
		select {
		case <-time.After(time.Second):
		case <-ctx.Done():
		}
	}
}

func (n *Node) leadOnce(ctx context.Context, e *engine) error {
	if n.cfg.hooks.begin != nil {
		if err := n.cfg.hooks.begin(); err != nil {
			return err
		}
	}
	t, err := lead.Begin(ctx, n.leadHost(e))
	if err != nil {
		return err
	}
	defer t.End()
	m := n.membersOf(e, t)
	if err := m.FinishRecovery(ctx, filepath.Join(n.cfg.DataDir, recoveredFile)); err != nil {
		return fmt.Errorf("after a lost quorum: %w", err)
	}
	for _, s := range n.host.Services() {
		if s.BeginTerm == nil {
			continue
		}
		if err := s.BeginTerm(t); err != nil {
			return err
		}
	}
	t.Serve()
	n.synced.Store(true)
	n.leading.Store(m)
	defer n.leading.Store(nil)
	n.notifyLeaderChanged()
	n.log.Info("this node is now the leader", "term", t.Number)
	t.Go(m.Keep)
	for _, s := range n.host.Services() {
		if s.Lead == nil {
			continue
		}
		t.Go(func(ctx context.Context) {
			if n.host.AwaitVersion(ctx, s) {
				s.Lead(ctx, t)
			}
		})
	}
	select {
	case err := <-t.Broken():
		return err
	case <-ctx.Done():
		n.log.Info("this node is no longer the leader", "term", t.Number)
		return ctx.Err()
	}
}

// leadHost is what a term needs of this node.
func (n *Node) leadHost(e *engine) lead.Host {
	return lead.Host{
		ID: n.cfg.NodeID, Raft: e.raft, Copy: n.replica, Links: n.links, Notifier: n.notifier, Log: n.log, Now: n.now, Spawn: n.wg.Go, Stopped: e.done,
		Majority: n.copies.Majority, Observe: n.metrics.batch, Unconfirmed: n.metrics.unconfirmed.Inc,
		FirstIndex: e.stores.Log.FirstIndex, Unstick: n.unstick,
		Heartbeat: n.timing.heartbeat, Tick: n.cfg.hooks.tick, Checkpoint: n.cfg.hooks.checkpoint, Longer: n.cfg.hooks.led,
	}
}

// membersOf looks after the members while this node leads.
func (n *Node) membersOf(e *engine, t *lead.Term) *membership.Members {
	return membership.New(t, membership.Node{
		Cluster: e.identity.ClusterID, Port: n.port, Propose: n.propose, Pause: n.pause, Audit: n.host.Audit,
		HandOver: func(ctx context.Context) error { return n.transferTo(ctx, "") },
		Serve:    n.standDownOrBack, Draining: n.drained, Authority: n.pki.CA,
		Coordinators: func() []string { return append(n.peerAddresses(e), n.port.Advertise) },
		Dropped:      n.acks.Drop,
		Clock:        func(ctx context.Context) time.Time { return commonNow(n.Status(ctx), n.now()) },
	}, n.cfg.rules())
}

// leaderChange returns a channel that is closed when the leader next changes.
func (n *Node) leaderChange() <-chan struct{} {
	n.leaderMu.Lock()
	defer n.leaderMu.Unlock()
	return n.leaderChanged
}

func (n *Node) notifyLeaderChanged() {
	n.leaderMu.Lock()
	defer n.leaderMu.Unlock()
	close(n.leaderChanged)
	n.leaderChanged, n.leaderSince = make(chan struct{}), time.Now()
}

// watchLeader follows who leads: requests that wait for an old leader are given up, so that they are
// tried with the new one.
func (n *Node) watchLeader(e *engine) {
	last := ""
	lost := time.Now()
	for {
		select {
		case id := <-e.feed.changes():
			switch {
			case id == "" && last != "":
				lost = time.Now()
			case id != "" && last == "":
				n.metrics.leaderless.Observe(time.Since(lost).Seconds())
			}
			if last != "" && id != last {
				n.links.Drop(last)
			}
			last = id
			n.metrics.leaderChanges.Inc()
			n.notifyLeaderChanged()
		case <-n.ctx.Done():
			return
		}
	}
}

var errNotMember = service.ErrNotMember
