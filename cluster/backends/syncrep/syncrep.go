// Package syncrep makes replication synchronous: a frontend acknowledges mail only after a barrier (package relay) has shown
// that the replica has it.
//
// This file has what a frontend does in each fsm.SyncMode. The leader reports whether each pair is protected (watch.go),
// and whether it was when its backend failed (protected.go).
package syncrep

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"golang.org/x/sync/singleflight"

	"murder/cluster/service"
	"murder/fsm"
	"murder/internal/mbox"
)

// retryEvery spaces out the barriers for a suspended backend that fail at once.
const retryEvery = 250 * time.Millisecond

var (
	errNoReplica = errors.New("it has no replica")
	errReplaced  = errors.New("it is no longer the active backend")
	errDown      = errors.New("it has stopped responding")
)

// Config connects the service to its node.
type Config struct {
	// Barrier returns nil when the replica has what the backend had stored before the call. It has a time limit of its own.
	Barrier func(context.Context, mbox.Server) error
	// Responds tests whether a backend is running now.
	Responds func(context.Context, mbox.Server) bool
	// Unrouted reports whether an MTA asks this node for routes, and cannot be given one through a frontend.
	Unrouted func() bool
}

// Service is one node's part in synchronous replication.
type Service struct {
	host    *service.Host
	cfg     Config
	metrics metrics
	probes  singleflight.Group
	started time.Time

	mu sync.Mutex
	// suspended has the backends whose last barrier has failed. Clients do not wait for those until one passes in the background.
	suspended map[mbox.Server]error
	watched   *watched // nil unless this node leads
	// unprotected is when mail for each backend was last acknowledged without its replica.
	unprotected map[mbox.Server]time.Time
}

// Register adds the service to a node that is being opened.
func (s *Service) Register(h *service.Host, cfg Config) {
	s.host, s.cfg, s.metrics, s.suspended = h, cfg, newMetrics(), map[mbox.Server]error{}
	s.started, s.unprotected = time.Now(), map[mbox.Server]time.Time{}
	h.Register(service.Service{Name: "synchronous-replication", Lead: s.lead, Metrics: s.metrics, Findings: s.findings,
		Calls: []service.Call{
			service.Handle(callSuspended, service.Coordinators, s.listSuspended).NotToAgents(),
			service.Handle(callUnrouted, service.Coordinators, s.listUnrouted).NotToAgents(),
			service.Handle(callUnprotected, service.Coordinators, s.ownHistory).NotToAgents(),
		}})
}

// Synchronous reports whether writes to a server must go through Admit and Confirm.
func (s *Service) Synchronous(server mbox.Server) bool { return s.mode(server) != fsm.SyncOff }

func (s *Service) mode(server mbox.Server) fsm.SyncMode {
	v := s.host.State()
	return v.SyncMode(v.CurrentName(server))
}

// Admit returns an error if mail for a server must be deferred without being stored. It does not block.
func (s *Service) Admit(server mbox.Server) error {
	err := s.WouldAdmit(server)
	if err != nil {
		s.metrics.writes.WithLabelValues(string(server), resultRefused).Inc()
	}
	return err
}

// WouldAdmit is Admit for a probe, which does not count as a write.
func (s *Service) WouldAdmit(server mbox.Server) error {
	if s.mode(server) != fsm.SyncRequire {
		return nil
	}

	err := s.obstacle(s.host.State().CurrentName(server))
	if err == nil || errors.Is(err, errReplaced) { // the caller's own lookup deals with that
		return nil
	}
	return fmt.Errorf("%s requires synchronous replication: %w", server, err)
}

// Confirm returns nil when mail that a server has just stored may be acknowledged.
func (s *Service) Confirm(ctx context.Context, server mbox.Server) error {
	if !s.Synchronous(server) {
		return nil
	}

	server = s.host.State().CurrentName(server)
	err := s.obstacle(server)
	if err == nil {
		err = s.await(ctx, server)
	}

	result := judge(s.mode(server), err) // the mode may have been relaxed meanwhile
	s.metrics.writes.WithLabelValues(string(server), result).Inc()
	if result == resultUnprotected {
		s.locked(func() { s.unprotected[server] = time.Now() })
	}
	if result == resultUnconfirmed {
		return fmt.Errorf("replication from %s is not confirmed: %w", server, err)
	}
	return nil
}

// judge decides about stored mail. If its backend is gone, only the client's retry can save it, so no mode acknowledges it.
func judge(mode fsm.SyncMode, err error) (result string) {
	switch {
	case err == nil:
		return resultReplicated
	case mode == fsm.SyncRequire, errors.Is(err, errReplaced), errors.Is(err, errDown), errors.Is(err, context.Canceled):
		return resultUnconfirmed
	}
	return resultUnprotected
}

// roleObstacle returns why a server's role allows no barrier, or nil.
func roleObstacle(v *fsm.View, server mbox.Server) error {
	switch pair := v.Pair(server); {
	case pair.State == fsm.PairActive:
		return nil
	case pair.State == fsm.PairSingle, pair.State == fsm.PairReplica && v.Fenced(pair.Partner):
		return errNoReplica
	}
	return errReplaced
}

// obstacle returns why a client should not wait for a barrier, or nil.
func (s *Service) obstacle(server mbox.Server) error {
	if err := roleObstacle(s.host.State(), server); err != nil {
		return err
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	return s.suspended[server]
}

// await waits for a barrier. If it fails although the backend runs, the backend is suspended.
func (s *Service) await(ctx context.Context, server mbox.Server) error {
	began := time.Now()
	err := s.cfg.Barrier(ctx, server)
	if err == nil {
		s.metrics.wait.Observe(time.Since(began).Seconds())
		return nil
	}

	running := ctx.Err() == nil && s.responds(ctx, server)
	switch role := roleObstacle(s.host.State(), server); {
	case ctx.Err() != nil:
		return context.Canceled
	case !running:
		return errDown
	case role != nil:
		return role
	}
	s.suspend(server, err)
	return err
}

func (s *Service) responds(ctx context.Context, server mbox.Server) bool {
	probe := s.probes.DoChan(string(server), func() (any, error) {
		return s.cfg.Responds(context.WithoutCancel(ctx), server), nil
	})
	select {
	case r := <-probe:
		return r.Val == true
	case <-ctx.Done():
		return false
	}
}

func (s *Service) suspend(server mbox.Server, cause error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.suspended[server] != nil {
		return
	}

	s.suspended[server] = cause
	s.metrics.suspended.WithLabelValues(string(server)).Set(1)
	s.host.Log.Warn("synchronous replication has failed", "backend", server, "mode", s.mode(server), "err", cause)
	s.host.Go(func(ctx context.Context) { s.resume(ctx, server) })
}

// resume ends a suspension when a barrier passes, or the backend needs none any more.
func (s *Service) resume(ctx context.Context, server mbox.Server) {
	for retry := true; retry && needsBarriers(s.host.State(), server); retry = sleep(ctx, retryEvery) {
		err := s.cfg.Barrier(ctx, server)
		if err == nil {
			s.host.Log.Info("synchronous replication works again", "backend", server)
			break
		}
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.suspended, server)
	s.metrics.suspended.WithLabelValues(string(server)).Set(0)
}

func needsBarriers(v *fsm.View, server mbox.Server) bool {
	return v.SyncMode(server) != fsm.SyncOff && roleObstacle(v, server) == nil
}

// sleep returns false if ctx ends first.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}
