// Package service lets a feature run inside a node without being part of it. The feature is a package that takes a
// *Host and registers one Service: its leader task, its calls and its findings. It sees the node only through the Host.
package service

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"murder/cluster/admin"
	"murder/cluster/consensus/lead"
	"murder/cluster/peer/identity"
	"murder/cluster/peer/outcome"
	"murder/cluster/peer/transport"
	"murder/fsm"
	"murder/internal/mbox"
	"murder/internal/network"
)

// Service is what one feature adds to a node. Every field but Name is optional.
type Service struct {
	Name string
	// Core marks what a cluster needs to reach fsm.VersionServing. Run and Lead of all other services wait for that version.
	Core bool
	// Calls are the requests that the service answers on the cluster port.
	Calls []Call
	// Run runs on every node, from when it is a cluster member until ctx ends at shutdown.
	Run func(ctx context.Context)
	// BeginTerm runs on a new leader before it serves any request. An error makes the node step down.
	BeginTerm func(*lead.Term) error
	// Lead is the leader task. It starts once the leader has applied all earlier entries, and must return promptly when
	// ctx ends: the node cannot lead again until it has. A deposed leader's task can overlap with its successor's, and
	// its proposals are forwarded, so commands must state the index that they expect.
	Lead func(ctx context.Context, term *lead.Term)
	// Findings are added to this node's status and shown by murderctl doctor. It must not block.
	Findings func() []admin.Finding
	// Describe adds to this node's status. It must not block.
	Describe func(*admin.NodeStatus)
	// Metrics is registered for as long as the node is open.
	Metrics prometheus.Collector
}

// ErrNotMember is returned by operations that need a cluster before the node has joined one.
var ErrNotMember = outcome.Refuse("this node is not a member of a cluster yet: run murderctl cluster init or join")

// Host is a node as its services see it.
type Host struct {
	ID   string
	Role identity.Role // Coordinator, Frontend or Agent
	Log  *slog.Logger
	Now  func() time.Time // the wall clock
	// CommonNow is the time that most nodes agree on. It queries them.
	CommonNow func(context.Context) time.Time
	// Keys returns nil until the node is a member.
	Keys func() *identity.Keys

	// State returns the local replica. After Barrier it holds everything that was committed before the call.
	State   func() *fsm.View
	Barrier func(context.Context) (uint64, error)
	// Changed returns a channel that is closed when State next changes.
	Changed func() <-chan struct{}
	// Propose applies a command exactly once and waits until State shows it. A refusal is a *commit.RefusedError.
	Propose func(context.Context, fsm.Command) error
	// Write changes the map, and returns a verdict for each write.
	Write func(context.Context, []mbox.Write) ([]mbox.Verdict, error)
	// Changes waits for the changes of the map after an index, and returns the index to continue from.
	Changes func(ctx context.Context, after uint64) ([]mbox.Change, uint64, error)
	// Status queries every member, which can take a second.
	Status func(context.Context) admin.Status
	// Member reports whether the node has joined a cluster.
	Member func() bool
	// Gone reports whether gossip has lost contact with a node. It is only a hint.
	Gone func(node string) bool
	// Leader returns the ID of the leader that this node is in contact with, or "".
	Leader func() string
	// Leading returns the current term. If this node is not the leader, the error makes Method.Leader retry.
	Leading func() (*lead.Term, error)
	// Go runs a background task. Shutdown cancels ctx and waits for it.
	Go func(task func(ctx context.Context))
	// Pause backs off before a retry, and returns early when the leader changes.
	Pause func(ctx context.Context, failures int) error

	// Auditor is set by the service that keeps the audit log. Services call Audit.
	Auditor func(admin.SiteEvent)

	// PairsReached is set by the service that probes the backends. It covers the servers of pairs, and does not block.
	PairsReached func() (reached uint64, unreached []mbox.Server)

	// Coordinators returns the addresses of the other coordinators, as far as this node knows them. The node must be a member.
	Coordinators func() []string

	Network    *network.Network
	Port       *transport.Port
	Links      *transport.LinkSet
	LeaderLink func(context.Context) (*transport.Link, error)

	services []Service
	calls    map[string]Call
	events   eventLog
}

// Register adds a service. It may only be called while the node is being opened, and panics if a call's name is taken.
func (h *Host) Register(s Service) {
	if h.calls == nil {
		h.calls = make(map[string]Call)
	}
	for _, c := range s.Calls {
		if _, taken := h.calls[c.name]; taken {
			panic(fmt.Sprintf("service %s: call %q is already registered", s.Name, c.name))
		}
		h.calls[c.name] = c
	}
	h.services = append(h.services, s)
}

// Services returns the services in the order of their registration.
func (h *Host) Services() []Service { return h.services }

// AwaitVersion waits for the cluster version that a service's tasks need. It returns false if ctx ends first.
func (h *Host) AwaitVersion(ctx context.Context, s Service) bool {
	for changed := h.Changed(); !s.Core && h.State().ClusterVersion() < fsm.VersionServing; changed = h.Changed() {
		select {
		case <-changed:
		case <-ctx.Done():
			return false
		}
	}
	return true
}

// AwaitIndex waits until State has a log index, for at most limit. Unlike Barrier, it needs no leader.
func (h *Host) AwaitIndex(ctx context.Context, index uint64, limit time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()

	for changed := h.Changed(); h.State().Index() < index; changed = h.Changed() {
		select {
		case <-changed:
		case <-ctx.Done():
			return errors.New("its copy of the map is behind")
		}
	}
	return nil
}
