// Package reconcile compares the map with the backends over IMAP, and repairs the map.
//
// A round compares all mailboxes of one backend; a look compares a few names. The leader decides when (schedule.go), and
// a coordinator that does not lead does the work (compare.go, repair.go). Both only read at the backend, at the address
// that frontends use, so a clone of a backend has no say. Every write is conditional, so overlapping rounds are harmless.
//
// Only an operator's mailbox discard (discard.go) changes a backend.
package reconcile

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync/atomic"
	"time"

	"murder/cluster/admin"
	"murder/cluster/identity"
	"murder/cluster/migration"
	"murder/cluster/outcome"
	"murder/cluster/service"
	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
)

const (
	callWork   = "reconcile-work"   // leader to worker
	callReady  = "reconcile-ready"  // leader to worker
	callRound  = "reconcile-round"  // an operator's request, to the leader
	callNotify = "reconcile-notify" // any node to the leader

	roundPath = "/v1/reconcile"
	// roundLimit is far above the minutes that the largest backend takes.
	roundLimit = time.Hour
	// pushWait is how long the end of a push waits for its round. Cyrus waits for ten seconds (client_timeout).
	pushWait = 5 * time.Second
	// maxNotifying limits the notifications in flight from one node. What is dropped is found by the next round.
	maxNotifying = 64
)

// Node is what the service needs in addition to its service.Host. Functions that return settings follow reloads.
type Node struct {
	Write   func(context.Context, []mbox.Write) ([]mbox.Verdict, error)
	Changes func(ctx context.Context, after uint64) ([]mbox.Change, uint64, error)
	Dialer  func() cyrusadmin.Dialer
	// Every is the time between a backend's rounds. With 0, rounds run only on an operator's request.
	Every func() time.Duration
	// Named are the backends that an operator has registered or configured. Known also has those that only the map names.
	// Both are sorted.
	Named, Known func() []mbox.Server
	// Migrating says that an old MUPDATE master is configured.
	Migrating bool
}

// Service is one node's part in reconciliation. Call Register, then Attach.
type Service struct {
	host      *service.Host
	node      atomic.Pointer[Node]
	leader    atomic.Pointer[leader] // nil unless this node leads
	notifying chan struct{}
	metrics   metrics
}

// Register adds the service to a node that is being opened.
func (s *Service) Register(h *service.Host) {
	s.host, s.notifying = h, make(chan struct{}, maxNotifying)
	s.metrics = newMetrics(h)
	h.Register(service.Service{
		Name: "reconcile", Lead: s.lead, Findings: s.findings, Metrics: s.metrics,
		Calls: []service.Call{
			service.Handle(callReady, service.Coordinators, func(context.Context, identity.Member, service.None) (service.None, error) {
				return nil, s.unable()
			}),
			service.Handle(callWork, service.Coordinators, func(ctx context.Context, _ identity.Member, t task) (Report, error) {
				return s.work(ctx, t), nil
			}),
			service.Handle(callRound, service.AnyMember, func(ctx context.Context, _ identity.Member, server mbox.Server) (Report, error) {
				l, err := s.leading()
				if err != nil {
					return Report{}, err
				}
				return l.roundNow(ctx, server)
			}),
			service.Handle(callNotify, service.AnyMember, func(ctx context.Context, _ identity.Member, n notification) (bool, error) {
				l, err := s.leading()
				if err != nil {
					return false, err
				}
				return l.notified(ctx, n), nil
			}),
		},
	})
}

// Attach starts the service once its node is open.
func (s *Service) Attach(node func(*service.Host) Node) {
	n := node(s.host)
	s.node.Store(&n)
}

func (s *Service) leading() (*leader, error) {
	if l := s.leader.Load(); l != nil {
		return l, nil
	}
	return nil, outcome.NotProposed("node %s is not the leader", s.host.ID)
}

var (
	errStarting  = errors.New("the node is starting")
	errMigrating = errors.New("the map is not reconciled until the migration from the old master is finalized")
)

// unable returns why this node cannot run a round now, or nil.
func (s *Service) unable() error {
	n := s.node.Load()
	if n == nil {
		return errStarting
	}
	// Before a migration begins the map must stay empty, and after a rollback the old master is authoritative again.
	if phase := migration.PhaseOf(s.host.State()); phase.Decides() || n.Migrating && phase.Name != admin.PhaseFinal {
		return errMigrating
	}
	if n.Dialer().Authname == "" {
		return cyrusadmin.ErrNoIdentity
	}
	return nil
}

// misnamedError means that a backend's address leads to a server with another name.
type misnamedError struct{ want, got mbox.Server }

func (e *misnamedError) Error() string {
	return fmt.Sprintf("the server at the address of %s has the servername %s", e.want, e.got)
}

var errNotNamed = errors.New("it is neither registered nor in this coordinator's configuration")

// dial logs in to a backend as its administrator.
func (s *Service) dial(ctx context.Context, server mbox.Server) (*cyrusadmin.Client, error) {
	n := s.node.Load()
	if n == nil {
		return nil, errStarting
	}
	// Any frontend can put a host name into the map, and must not get the administrator's password that way.
	if !slices.Contains(n.Named(), server) {
		return nil, errNotNamed
	}
	c, err := n.Dialer().Dial(ctx, server)
	if err != nil {
		return nil, err
	}
	if got := c.Servername(); got != "" && s.host.State().CurrentName(got) != server { // a renamed backend may not know yet
		c.Close()
		return nil, &misnamedError{server, got}
	}
	return c, nil
}

// notification tells the leader of a reason to compare.
type notification struct {
	Server mbox.Server `json:"server"`
	Name   mbox.Name   `json:"name,omitempty"` // a mailbox that the backend has denied; empty for a push
	// Listed is the log index of the map that a complete push has compared itself with.
	Listed uint64 `json:"listed,omitempty"`
	Wait   bool   `json:"wait,omitempty"` // respond when the round is over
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
	return s.host.CallLeader(ctx, callNotify, n, &decided) == nil && decided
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
		if err := s.host.CallLeader(ctx, callNotify, n, nil); err != nil {
			s.host.Log.Debug("the leader was not asked to reconcile", "backend", n.Server, "err", err)
		}
	})
}

// RoundRequest asks for a round.
type RoundRequest struct {
	Server string `json:"server"`
}

// Routes returns the service's part of the admin API.
func Routes(s *Service) []admin.Route {
	return []admin.Route{
		admin.JSON(admin.Route{Method: "POST", Path: roundPath, Access: admin.AccessAdmin, Timeout: roundLimit,
			Summary: "Compare the map with a backend now, and repair the map."},
			func(ctx context.Context, _ *http.Request, req RoundRequest) (Report, error) {
				return s.Round(ctx, mbox.Server(req.Server))
			}),
		admin.JSON(admin.Route{Method: "POST", Path: copiesPath, Access: admin.AccessAdmin, Timeout: roundLimit,
			Summary: "Count the messages in the copies that backends have of a mailbox. On a coordinator."},
			func(ctx context.Context, _ *http.Request, req CopiesRequest) ([]Copy, error) {
				return s.copies(ctx, req)
			}),
		admin.JSON(admin.Route{Method: "POST", Path: discardPath, Access: admin.AccessAdmin, Timeout: roundLimit,
			Summary: "Plan or apply the deletion of a copy that the map does not use. On a coordinator."},
			func(ctx context.Context, _ *http.Request, req DiscardRequest) (DiscardReport, error) {
				req.By = admin.CallerOf(ctx).Operator(req.By)
				return s.discard(ctx, req)
			}),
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
	err = s.host.CallLeader(ctx, callRound, server, &r)
	return r, err
}

// Run asks the node that client is connected to for a round.
func Run(ctx context.Context, client *admin.Client, server string) (Report, error) {
	return admin.Call[Report](ctx, client, "POST", roundPath, RoundRequest{Server: server})
}
