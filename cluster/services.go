package cluster

import (
	"context"
	"path/filepath"
	"time"

	"github.com/hashicorp/raft"

	"murder/cluster/admin"
	"murder/cluster/backends"
	"murder/cluster/consensus/lead"
	"murder/cluster/consensus/storage"
	"murder/cluster/members/election"
	"murder/cluster/members/handover"
	"murder/cluster/members/jointoken"
	"murder/cluster/members/membership"
	"murder/cluster/members/pki"
	"murder/cluster/members/rollback"
	"murder/cluster/migration"
	"murder/cluster/peer/identity"
	"murder/cluster/service"
	"murder/cluster/service/timeline"
	"murder/fsm"
)

// registerServices creates the services that every node has, then those of Config.Register.
func (n *Node) registerServices() {
	h := &service.Host{
		ID: n.cfg.NodeID, Role: n.cfg.Role.Member(), Log: n.log, Now: n.now,
		State: n.State, Barrier: n.Barrier, Propose: n.propose, Status: n.Status, Pause: n.pause,
		Write: n.Write, Changes: n.Changes, Links: n.links, LeaderLink: n.leaderLink, Port: n.port, Network: n.cfg.Network,
		Coordinators: func() []string { return n.peerAddresses(n.engine.Load()) },
		Changed: func() <-chan struct{} {
			_, moved := n.replica.Applied()
			return moved
		},
		Member: func() bool { return n.engine.Load() != nil },
		Gone: func(node string) bool {
			g := n.gossip.Load()
			return g != nil && g.State(node) == "gone"
		},
		Leader: func() (id string) {
			if e := n.engine.Load(); e != nil {
				id, _ = e.feed.leader()
			}
			return id
		},
		Go: func(task func(context.Context)) { n.wg.Go(func() { task(n.ctx) }) },
		Leading: func() (*lead.Term, error) {
			if m := n.leading.Load(); m != nil {
				return m.Term, nil
			}
			return nil, n.notLeading()
		},
	}
	keys := func() *identity.Keys {
		if e := n.engine.Load(); e != nil {
			return e.keys
		}
		return nil
	}
	ownRaft := func() *raft.Raft {
		if e := n.engine.Load(); e != nil {
			return e.raft
		}
		return nil
	}
	n.host = h
	h.Register(service.Service{Name: "node", Calls: append(n.calls(), service.Relay(h))})
	h.Register(service.Service{Name: "second cluster", Findings: func() []admin.Finding { return secondClusterFindings(n) }})
	timeline.Register(h)
	n.Client = membership.NewClient(h)
	h.Keys, h.CommonNow = keys, func(ctx context.Context) time.Time { return commonNow(n.Status(ctx), n.now()) }
	n.Issuer = jointoken.NewIssuer(h)
	n.acks = rollback.New(h, ownRaft)
	n.clones = newCloneGuard(n)
	n.election = election.New(h, election.Node{
		Raft: ownRaft, Refuses: n.port.Refuses, LeaderChanged: n.leaderChange, TieBreaker: n.cfg.TieBreaker,
		Unfit: func() bool {
			return n.draining.Load() || n.replica.Diverged() || time.Since(n.stoodIn.get()) < standInPause
		},
		Leader: func() (id, addr string) { return n.engine.Load().feed.leader() },
		Stand:  func(leader string) { n.becomeCandidate(n.engine.Load(), leader) },
	})
	n.handover = handover.New(h, handover.Node{TieBreaker: n.cfg.TieBreaker, LogDir: filepath.Join(n.cfg.DataDir, storage.RaftDir), Transfer: n.transferTo})
	n.backends = backends.New(h, n.cfg.AuthorizedBackends, func(v *fsm.View) bool { return migration.PhaseOf(v).Decides() })
	n.Operator.Outages = n.backends.Outages
	n.migration = migration.NewService(h, n.backends, n.cfg.Migration, n.timing.lease, n.cfg.Network.Lookup)
	n.pki = pki.New(h, pki.Node{DataDir: n.cfg.DataDir, Keys: keys, Gossips: n.cfg.GossipListen != "", Gossip: n.gossip.Load})
	n.Rotator = n.pki

	if n.cfg.Register != nil {
		n.cfg.Register(h, n.backends)
	}
}

// Backends returns the list of backends.
func (n *Node) Backends() *backends.Registry { return n.backends }

// Migrator returns the operations of murderctl migrate.
func Migrator(n *Node) admin.Migrator { return n.migration }
