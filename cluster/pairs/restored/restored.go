// Package restored detects that a backend was restored from a backup, and keeps users away until it is repaired.
//
// The leader raises a counter on each backend, and then records it in Raft (leader.go). A backend with a lower one has lost data.
// Any coordinator compares the two on request, also without a quorum (guard.go). The repair ends by raising the counter.
package restored

import (
	"context"
	"errors"
	"sync"
	"time"

	"murder/cluster/backends"
	"murder/cluster/peer/identity"
	"murder/cluster/service"
	"murder/fsm"
	"murder/internal/backend"
	"murder/internal/mbox"
)

// Any node sends these to a coordinator.
var (
	callCheck = service.Method[request, bool]{Name: "restore-check", Access: service.AnyMember, Waiting: true}
	callPing  = service.Method[service.None, service.None]{Name: "restore-ping", Access: service.AnyMember, Waiting: true}
)

const (
	// pushLimit leaves time for the end of a push, within the ten seconds that Cyrus waits for a response (client_timeout).
	pushLimit = 2 * time.Second
	// pingAfter is when a check is late enough to ask whether the coordinator hangs, or waits for the backend.
	pingAfter = 200 * time.Millisecond
)

var errNoVerdict = errors.New("no coordinator can read the backend's restore counter")

// Service is one node's part in the detection.
type Service struct {
	host   *service.Host
	admin  backends.Admin
	repair func(ctx context.Context, server mbox.Server, since uint64) error
	guards sync.Map // of *guard, by mbox.Server
}

// request has the caller's record, because a coordinator that is cut off has an old one.
type request struct {
	Server  mbox.Server `json:"server"`
	Counter int64       `json:"counter"`
}

// Register adds the service to a node that is being opened. repair repeats what a backend has lost since a log index, which is 0
// if it is unknown.
func (s *Service) Register(h *service.Host, registry *backends.Registry, repair func(context.Context, mbox.Server, uint64) error) {
	s.host, s.admin, s.repair, registry.CheckRestored = h, registry.Admin(backends.ReachInService), repair, s.checkLoggedIn
	h.Register(service.Service{Name: "restored", Lead: s.lead, Findings: s.findings, Calls: []service.Call{
		callCheck.Handle(s.serve),
		callPing.Handle(func(context.Context, identity.Member, service.None) (service.None, error) { return nil, nil }),
	}})
}

func (s *Service) isCounted(server mbox.Server) bool {
	v := s.host.State()
	return !v.Standby(server) && v.RestoreCounter(server) > 0
}

func (s *Service) serve(ctx context.Context, _ identity.Member, req request) (restored bool, err error) {
	if !s.isCounted(req.Server) {
		return false, errNoVerdict
	}
	if err = s.guard(req.Server).compare(ctx, req.Counter, false); errors.Is(err, backend.ErrRestored) {
		return true, nil
	}
	return false, err
}

// checkLoggedIn is for a coordinator whose own login at a backend has just succeeded.
func (s *Service) checkLoggedIn(ctx context.Context, server mbox.Server) error {
	if !s.isCounted(server) {
		return nil
	}
	g := s.guard(server)
	g.refusedAt.Store(0)
	return g.compare(ctx, 0, false)
}

// Verify is backend.Config.Verify.
func (s *Service) Verify(server mbox.Server, acknowledged func()) error {
	return s.ask(server, backend.LoginLimit, acknowledged)
}

// AwaitsRepair reports whether a backend is known to have been restored.
func (s *Service) AwaitsRepair(server mbox.Server) bool {
	return errors.Is(s.Verify(server, func() {}), backend.ErrRestored)
}

// Unverified reports whether a backend's push may come from a backup. At a start, the push precedes the opening of Cyrus's ports
// (master/master.c, main), so only the reconciliation that follows can tell. The backends know more than an incomplete map.
func (s *Service) Unverified(server mbox.Server) bool {
	return !s.host.State().Incomplete() && s.ask(server, pushLimit, func() {}) != nil
}

// ask returns the first verdict of any coordinator, so one that hangs costs no time. It does not cancel the other calls, which
// would end their connections to the backend.
func (s *Service) ask(server mbox.Server, limit time.Duration, acknowledged func()) error {
	if !s.isCounted(server) {
		return nil
	}

	v := s.host.State()
	coordinators := service.Nodes(v, func(n fsm.Node) bool { return n.Role == fsm.RoleCoordinator })
	req := request{server, v.RestoreCounter(server)}
	ask := func(n fsm.Node) error { return s.askNode(n, req, limit, acknowledged) }
	for err := range service.Parallel(coordinators, ask) {
		if !errors.Is(err, errNoVerdict) {
			return err
		}
	}
	return errNoVerdict
}

func (s *Service) askNode(n fsm.Node, req request, limit time.Duration, acknowledged func()) error {
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()

	ping := time.AfterFunc(pingAfter, func() {
		if _, err := callPing.Call(ctx, s.host, n, nil); err == nil {
			acknowledged()
		}
	})
	defer ping.Stop()

	switch restored, err := callCheck.Call(ctx, s.host, n, req); {
	case err != nil:
		return errNoVerdict
	case restored:
		return backend.ErrRestored
	}
	return nil
}
