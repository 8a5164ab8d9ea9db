// Package reconcile compares the map with the backends over IMAP, and repairs the map.
//
// A round compares all mailboxes of one backend; a look compares a few names. The leader decides when (schedule.go), and
// a coordinator that does not lead does the work (compare.go, repair.go). Both only read at the backend, at the address
// that frontends use, so a clone of a backend has no say. Every write is conditional, so overlapping rounds are harmless.
//
// Only an operator's mailbox delete-copy (discard.go) changes a backend.
package reconcile

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"murder/cluster/admin"
	"murder/cluster/backends"
	"murder/cluster/migration"
	"murder/cluster/pairs/replication"
	"murder/cluster/peer/identity"
	"murder/cluster/peer/outcome"
	"murder/cluster/service"
	"murder/fsm"
	"murder/internal/cyrusadmin"
	"murder/internal/cyrussync"
	"murder/internal/mbox"
)

var (
	callWork   = service.Method[task, Report]{Name: "reconcile-work", Access: service.Coordinators}                // leader to worker
	callReady  = service.Method[service.None, service.None]{Name: "reconcile-ready", Access: service.Coordinators} // leader to worker
	callRound  = service.Method[mbox.Server, Report]{Name: "reconcile-round", Access: service.AnyMember}           // an operator's request, to the leader
	callNotify = service.Method[notification, bool]{Name: "reconcile-notify", Access: service.AnyMember}           // any node to the leader
)

const (
	// roundLimit is far above the minutes that the largest backend takes.
	roundLimit = time.Hour
	// pushWait is how long the end of a push waits for its round. Cyrus waits for ten seconds (client_timeout).
	pushWait = 5 * time.Second
	// maxNotifying limits the notifications in flight from one node. What is dropped is found by the next round.
	maxNotifying = 64
)

// Config connects the service to its process.
type Config struct {
	Backends *backends.Registry
	// Every is the time between a backend's rounds. With 0, rounds run only on an operator's request. It follows reloads.
	Every func() time.Duration
	// Migrating says that an old MUPDATE master is configured.
	Migrating bool
	// Doubt records that the replica of a synchronous backend may lack mail.
	Doubt func(ctx context.Context, backend mbox.Server, cause string) error
}

// Service is one node's part in reconciliation.
type Service struct {
	host      *service.Host
	cfg       Config
	admin     backends.Admin
	site      cyrussync.Site         // one for all requests, whose probes would otherwise delete each other's mailbox
	leader    atomic.Pointer[leader] // nil unless this node leads
	notifying chan struct{}
	metrics   metrics
}

// Register adds the service to a node that is being opened.
func (s *Service) Register(h *service.Host, cfg Config) {
	s.host, s.cfg, s.admin, s.notifying = h, cfg, cfg.Backends.Admin(backends.ReachReturned).Verified(), make(chan struct{}, maxNotifying)
	s.site, s.metrics = replication.Site(h, s.admin), newMetrics(h)
	h.Register(service.Service{
		Name: "reconcile", Lead: s.lead, Findings: s.findings, Metrics: s.metrics,
		Calls: []service.Call{
			callReady.Handle(func(context.Context, identity.Member, service.None) (service.None, error) {
				return nil, s.unable()
			}),
			callWork.Handle(func(ctx context.Context, _ identity.Member, t task) (Report, error) {
				return s.work(ctx, t), nil
			}),
			callRound.Handle(func(ctx context.Context, _ identity.Member, server mbox.Server) (Report, error) {
				l, err := s.leading()
				if err != nil {
					return Report{}, err
				}
				return l.roundNow(ctx, server)
			}),
			callNotify.Handle(func(ctx context.Context, peer identity.Member, n notification) (bool, error) {
				l, err := s.leading()
				if err != nil {
					return false, err
				}
				return l.notified(ctx, n.from(h.State(), peer.Node)), nil
			}),
		},
	})
}

// known returns the backends that are compared, sorted. It includes those that only the map names.
func (s *Service) known() []mbox.Server {
	names := append(s.admin.Named(), s.cfg.Backends.Names(backends.InUse)...)
	slices.Sort(names)
	return slices.DeleteFunc(slices.Compact(names), s.host.State().Standby)
}

func (s *Service) leading() (*leader, error) {
	if l := s.leader.Load(); l != nil {
		return l, nil
	}
	return nil, outcome.NotProposed("node %s is not the leader", s.host.ID)
}

var errMigrating = errors.New("the map is not reconciled until the migration from the old master is finalized")

// unable returns why this node cannot run a round now, or nil.
func (s *Service) unable() error {
	// Before a migration begins the map must stay empty, and after a rollback the old master is authoritative again.
	if phase := migration.PhaseOf(s.host.State()); phase.Decides() || s.cfg.Migrating && phase.Name != admin.PhaseFinal {
		return errMigrating
	}
	if s.admin.Authname() == "" {
		return cyrusadmin.ErrNoIdentity
	}
	return nil
}

// dial logs in to a backend as its administrator.
func (s *Service) dial(ctx context.Context, server mbox.Server) (*cyrusadmin.Client, error) {
	c, err := s.admin.Dial(ctx, server)
	if errors.Is(err, backends.ErrNotNamed) {
		return nil, backends.ErrNotNamed // without the advice, which the finding has; a 0.6.0 leader compares this text
	}
	return c, err
}

// notification tells the leader of a reason to compare.
type notification struct {
	Server mbox.Server `json:"server"`
	Name   mbox.Name   `json:"name,omitempty"` // a mailbox that the backend has denied; empty for a push
	// Listed is the log index of the map that a complete push has compared itself with.
	Listed uint64 `json:"listed,omitempty"`
	Wait   bool   `json:"wait,omitempty"` // respond when the round is over
}

// from drops an agent's claim that another backend has pushed its mailboxes. After a restore, that would end the wait
// for the backend, and mail for its users would bounce.
func (n notification) from(v *fsm.View, node string) notification {
	if !v.WritesFor(node, n.Server) {
		n.Listed = 0
	}
	return n
}

// Suspect reports that a backend has denied a mailbox of the map. It does not wait.
func (s *Service) Suspect(e mbox.Entry) {
	if s.host.State().Reconciled() {
		s.notify(notification{Server: e.Location.Server(), Name: e.Name})
	}
}

// Pushed reports the end of a push; listed is the index of the map that it saw, 0 if it was interrupted. If the push lacked
// mailboxes, Pushed waits briefly, and returns true if a round decides about them. Otherwise the caller must.
func (s *Service) Pushed(ctx context.Context, server mbox.Server, listed uint64, lacked bool) (decided bool) {
	v, n := s.host.State(), notification{Server: server, Listed: listed}
	if n.Wait = lacked && v.Reconciled(); !n.Wait {
		if v.Reconciled() || v.Incomplete() {
			s.notify(n)
		}
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, pushWait+2*service.CallTimeout)
	defer cancel()
	decided, err := callNotify.Leader(ctx, s.host, n)
	return err == nil && decided
}

func (s *Service) notify(n notification) {
	select {
	case s.notifying <- struct{}{}:
	default:
		return
	}
	s.host.Go(func(ctx context.Context) {
		defer func() { <-s.notifying }()
		ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
		defer cancel()
		if _, err := callNotify.Leader(ctx, s.host, n); err != nil {
			s.host.Log.Debug("the leader was not asked to reconcile", "backend", n.Server, "err", err)
		}
	})
}

// RoundRequest asks for a round.
type RoundRequest struct {
	Server string `json:"server"`
	// Accept names replaced inboxes that belong to the present owner of their name.
	Accept []string `json:"accept,omitempty"`
}

// The endpoints of Routes.
var (
	Run = admin.Endpoint[RoundRequest, Report]{Method: "POST", Path: "/v1/reconcile", Event: "reconciled with the map", Access: admin.AccessAdmin, Timeout: roundLimit,
		Summary: "Compare the map with a backend now, and repair the map."}
	Copies = admin.Endpoint[CopiesRequest, []Copy]{Method: "POST", Path: "/v1/copies", ReadOnly: true, Access: admin.AccessAdmin, Timeout: roundLimit,
		Summary: "Count the messages in the copies that backends have of a mailbox. On a coordinator."}
	Discard = admin.Endpoint[DiscardRequest, DiscardReport]{Method: "POST", Path: "/v1/discard", Subject: "a copy of", Event: "deleted", Access: admin.AccessAdmin, Timeout: roundLimit,
		Summary: "Plan or apply the deletion of a copy that the map does not use. On a coordinator."}
)

// Routes returns the service's part of the admin API.
func Routes(s *Service) []admin.Route {
	return []admin.Route{
		Run.Handle(func(ctx context.Context, req RoundRequest) (Report, error) {
			if err := s.accept(ctx, mbox.Server(req.Server), req.Accept); err != nil {
				return Report{}, err
			}
			return s.Round(ctx, mbox.Server(req.Server))
		}),
		Copies.Handle(s.copies),
		Discard.Handle(backends.Replicated(&s.admin, s.discard)),
	}
}

// Round has the leader run a round now, and waits for it. A round that fails is a Report with an Error.
func (s *Service) Round(ctx context.Context, server mbox.Server) (r Report, err error) {
	if !s.host.Member() {
		return r, service.ErrNotMember
	}
	if _, err := s.host.Barrier(ctx); err != nil { // fails quickly without a leader
		return r, err
	}
	return callRound.Leader(ctx, s.host, server)
}
