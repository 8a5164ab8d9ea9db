package syncrep

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"time"

	"murder/cluster/backends"
	"murder/cluster/peer/identity"
	"murder/fsm"
	"murder/internal/mbox"
	"murder/internal/network"
)

// Until an upgrade to cluster version 7 is finalized, there is no record. An automatic failover then asks each frontend.

const callUnprotected = "sync-unprotected"

// history is one frontend's knowledge about a backend. It has ages, because the nodes' clocks may differ.
type history struct {
	Uptime time.Duration `json:"uptime"`
	// Unprotected is the time since it last acknowledged mail without the replica, or nil if it never has.
	Unprotected *time.Duration `json:"unprotected,omitempty"`
}

// testimony is what the leader can learn about one frontend.
type testimony struct {
	history
	node    string
	err     error         // it has sent no history
	stopped time.Duration // for how long it is known not to have run
}

// doubt returns why the replica may lack mail that the frontend has acknowledged, or nil. The replica has everything
// that is older than window.
func (t testimony) doubt(mode fsm.SyncMode, window time.Duration) error {
	switch {
	case t.Unprotected != nil && *t.Unprotected <= window:
		return fmt.Errorf("it was not protected: frontend %s has acknowledged mail that its replica may lack", t.node)
	case mode == fsm.SyncRequire: // it acknowledges nothing without the replica, and is set only after a barrier
		return nil
	case t.err != nil && t.stopped <= window:
		return fmt.Errorf("it is not known whether it was protected: frontend %s cannot be queried: %w", t.node, t.err)
	case t.err == nil && t.Uptime <= window:
		return fmt.Errorf("it is not known whether it was protected: frontend %s has restarted", t.node)
	}
	return nil
}

// CheckAcknowledged returns nil if the replica of a failed backend has all acknowledged mail, or the pair is not
// synchronous. The replica is known to have everything from before reached. It runs on the leader.
//
// Check cannot tell that, because no barrier passes once the backend is dead.
func (s *Service) CheckAcknowledged(ctx context.Context, backend mbox.Server, reached time.Time) error {
	mode := s.mode(backend)
	if mode == fsm.SyncOff {
		return nil
	}

	testimonies := s.askFrontends(ctx, backend)
	window := s.host.Now().Sub(reached) // after the responses, so that a slow one errs on the safe side
	for _, t := range testimonies {
		if err := t.doubt(mode, window); err != nil {
			return err
		}
	}
	return nil
}

// askFrontends is not service.Gather, which would wait for the dead backend's agent.
func (s *Service) askFrontends(ctx context.Context, backend mbox.Server) (list []*testimony) {
	ctx, cancel := context.WithTimeout(ctx, askLimit)
	defer cancel()

	var wg sync.WaitGroup
	for n := range s.host.State().Nodes {
		if backends.ServesClients(n) {
			t := &testimony{node: n.ID, stopped: s.stoppedFor(n.ID)}
			list = append(list, t)
			wg.Go(func() { t.err = s.host.Call(ctx, n.ID, n.Address, callUnprotected, backend, &t.history) })
		}
	}
	wg.Wait()
	return list
}

func (s *Service) ownHistory(_ context.Context, _ identity.Member, backend mbox.Server) (history, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	h := history{Uptime: time.Since(s.started)}
	if at, ok := s.unprotected[backend]; ok {
		h.Unprotected = new(time.Since(at))
	}
	return h, nil
}

func (s *Service) stoppedFor(node string) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.watched == nil || s.watched.stopped[node].IsZero() {
		return 0
	}
	return time.Since(s.watched.stopped[node])
}

// stoppedFrontends returns the next value of watched.stopped. A frontend that is only unreachable may still be running.
func stoppedFrontends(on *network.Network, v *fsm.View, missing map[string]string, before map[string]time.Time) map[string]time.Time {
	stopped := map[string]time.Time{}
	for n := range v.Nodes {
		if _, isMissing := missing[n.ID]; !isMissing || recording(v) || !backends.ServesClients(n) {
			continue
		}
		if n.State == fsm.NodeDraining || backends.Exited(on, n) {
			stopped[n.ID] = cmp.Or(before[n.ID], time.Now())
		}
	}
	return stopped
}
