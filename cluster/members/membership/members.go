package membership

import (
	"context"
	"time"

	"github.com/hashicorp/raft"

	"murder/cluster/admin"
	"murder/cluster/consensus/lead"
	"murder/cluster/consensus/replica"
	"murder/cluster/peer/identity"
	"murder/cluster/peer/transport"
	"murder/fsm"
)

// Members decides who takes part in the cluster, who votes, and who goes, during one term of this node's lead.
type Members struct {
	*lead.Term
	node  Node
	rules Rules
	kick  chan struct{} // capacity 1

	changing chan struct{}        // a slot: see exclusively
	joined   map[string]time.Time // when members joined in this term; guarded by changing
}

// Node is what these decisions need of the node that leads, beyond its term.
type Node struct {
	Cluster string
	Port    *transport.Port
	// Propose makes one command happen exactly once; a refusal is an error.
	Propose func(context.Context, fsm.Command) error
	// Audit adds a record to the audit log.
	Audit func(admin.SiteEvent)
	// Pause waits before the next attempt.
	Pause func(ctx context.Context, failures int) error
	// HandOver lets another voter lead.
	HandOver func(context.Context) error
	// Serve takes this node out of service or back: drain or undrain.
	Serve    func(ctx context.Context, do string) error
	Draining func() bool
	// Authority is the cluster's certificate authority, nil while this node has not got its key yet.
	Authority func() *identity.Authority
	// Coordinators are the addresses of all.
	Coordinators func() []string
	// Dropped hears who has been taken out of raft's configuration.
	Dropped func(raft.ServerID)
	// Clock is what most nodes' clocks say: this one's may be wrong.
	Clock func(context.Context) time.Time
}

// Rules are what the leader's configuration says about members.
type Rules struct {
	Voters                       int           // how many coordinators shall vote
	PromoteAfter                 time.Duration // how long a coordinator must keep up before it votes
	FinalizeAfter                time.Duration // after which the cluster version is raised; negative for never
	LeastVersion                 uint32        // a lower cluster version is raised to this one without that delay
	CleanupDeadServers           bool          // removes nodes that have been silent for long (dead_nodes.go)
	DeadCoordinator, DeadLearner time.Duration // how long that is
}

// New begins to look after the members in a term.
func New(t *lead.Term, n Node, r Rules) *Members {
	return &Members{Term: t, node: n, rules: r, kick: make(chan struct{}, 1), changing: make(chan struct{}, 1), joined: make(map[string]time.Time)}
}

const interval = time.Second // between two rounds of Keep

// Keep looks after the members until ctx ends.
func (m *Members) Keep(ctx context.Context) {
	t := time.NewTicker(interval)
	defer t.Stop()
	for {
		m.Round(ctx)
		select {
		case <-t.C:
		case <-m.kick:
		case <-ctx.Done():
			return
		}
	}
}

// Round makes raft's configuration follow the registry: what is registered takes part, at the address that it registered;
// coordinators that keep up become voters. And it does what is due to nodes that are silent, stuck or too old.
func (m *Members) Round(ctx context.Context) {
	for _, part := range []struct {
		what string
		do   func(context.Context) error
	}{
		{"membership change", m.reconcile},
		{"raising the cluster version", m.finalizeWhenDue},
		{"replacing a dead node", m.cleanUp},
	} {
		if err := m.exclusively(ctx, part.do); err != nil && ctx.Err() == nil {
			m.Log.Warn(part.what+" failed", "err", err)
		}
	}
	if m.Copy.Diverged() {
		m.GiveUp(replica.ErrDiverged)
	}
	m.WatchVoters(ctx)
	m.MeetSilent(ctx)
	if m.node.Draining() && len(lead.Voters(m.Raft)) > 1 {
		if err := m.node.HandOver(ctx); err != nil && ctx.Err() == nil {
			m.Log.Warn("this node is draining but is still the leader", "err", err)
		}
	}
}

// audit records an automatic change if it has succeeded, and returns err. A failed one is tried again in the next round.
func (m *Members) audit(err error, subject, text string) error {
	if err == nil {
		m.node.Audit(admin.SiteEvent{Subject: subject, Text: text})
	}
	return err
}

func (m *Members) kickSoon() {
	select {
	case m.kick <- struct{}{}:
	default:
	}
}
