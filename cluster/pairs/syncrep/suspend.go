package syncrep

import (
	"context"
	"errors"

	"murder/cluster/pairs/relay"
	"murder/cluster/peer/identity"
	"murder/cluster/service"
	"murder/fsm"
	"murder/internal/mbox"
	"murder/internal/sleep"
)

var callSuspended = service.Method[service.None, []suspension]{Name: "sync-suspended", Access: service.Coordinators, NotToAgents: true}

// In the mode require, a failed barrier changes no record, because nothing is acknowledged. The frontend suspends the backend
// instead: it defers mail before that is stored, until a barrier passes in the background.

// suspension is a backend for whose replica a frontend no longer waits.
type suspension struct {
	Node    string      `json:"node"`
	Backend mbox.Server `json:"backend"`
	Cause   string      `json:"cause"`
}

func (s *Service) confirmOrSuspend(ctx context.Context, server mbox.Server, stored []mbox.Stored) (oneCopy bool, err error) {
	cause := s.obstacle(server)
	if cause == nil {
		if cause, err = s.await(ctx, server, stored); cause == nil {
			return false, err
		}
		if !errors.Is(cause, relay.ErrLacking) && !errors.Is(cause, errNoReplica) && !IsStalled(cause) { // later barriers pass, or are not tried
			s.suspend(server, cause)
		}
	}

	switch v := s.host.State(); { // the mode may have been relaxed meanwhile
	case v.SyncMode(server) == fsm.SyncRequire, errors.Is(cause, errReplaced):
		return false, cause
	case v.SyncMode(server) == fsm.SyncPrefer:
		return s.acknowledge(ctx, server, stored)
	}
	return true, nil
}

// IsStalled reports whether a barrier has failed because of a few users. It still passes for the others.
func IsStalled(err error) bool {
	_, stalled := errors.AsType[*relay.StalledError](err)
	return stalled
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

func (s *Service) suspend(server mbox.Server, cause error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.suspended[server] != nil {
		return
	}

	s.suspended[server] = cause
	s.host.Log.Warn("synchronous replication has failed", "backend", server, "mode", s.mode(server), "err", cause)
	s.host.Go(func(ctx context.Context) { s.resume(ctx, server) })
}

// resume ends a suspension when a barrier passes, or the backend needs none any more.
func (s *Service) resume(ctx context.Context, server mbox.Server) {
	for retry := true; retry && needsBarriers(s.host.State(), server); retry = sleep.For(ctx, retryEvery) {
		err := s.cfg.Barrier(ctx, server, nil)
		if err == nil || IsStalled(err) {
			s.host.Log.Info("synchronous replication works again", "backend", server)
			break
		}
	}
	s.locked(func() { delete(s.suspended, server) })
}

func needsBarriers(v *fsm.View, server mbox.Server) bool {
	return v.SyncMode(server) != fsm.SyncOff && roleObstacle(v, server) == nil
}

func (s *Service) listSuspended(context.Context, identity.Member, service.None) (list []suspension, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for backend, cause := range s.suspended {
		list = append(list, suspension{s.host.ID, backend, cause.Error()})
	}
	return list, nil
}

// notWaiting says for each synchronous backend whether this frontend has stopped waiting for its replica.
func (s *Service) notWaiting() map[mbox.Server]bool {
	if s.cfg.Recent == nil {
		return nil
	}
	v, backends := s.host.State(), map[mbox.Server]bool{}

	s.mu.Lock()
	defer s.mu.Unlock()
	for backend := range v.Replicas {
		if v.SyncMode(backend) == fsm.SyncOff {
			continue
		}
		record, known := v.Protection(backend)
		_, isolated := s.isolated[backend]
		out := known && record.AllowsOneCopy() && v.SyncMode(backend) == fsm.SyncPrefer
		backends[backend] = out || isolated || s.suspended[backend] != nil
	}
	return backends
}
