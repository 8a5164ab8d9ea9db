// Package supervisor is the leader's one owner of each pair. It decides which pairs exist (which_pairs.go), starts and stops their
// workers (worker.go), and keeps what those have found (facts.go). Status, protection and automatic failover read these Facts.
//
// The supervisor never waits for a server. The workers do all I/O, and it imports none of them.
package supervisor

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"murder/cluster/consensus/lead"
	"murder/cluster/service"
	"murder/fsm"
	"murder/internal/mbox"
	"murder/internal/sleep"
)

// minPause is the least time between two scans of the registry. The state can change thousands of times a second.
const minPause = 100 * time.Millisecond

// Supervisor owns all pairs while its node leads.
type Supervisor struct {
	host    *service.Host
	workers []worker
	pairs   atomic.Pointer[pairs] // nil unless this node leads
}

// pairs has each pair under its backend. It is replaced, never changed.
type pairs map[mbox.Server]*pair

// pair lasts for one term, and only while its roles stay the same.
type pair struct {
	roles Roles
	stops []func() // for each of Supervisor.workers, or nil; only the leader task uses it

	mu    sync.Mutex
	facts Facts
}

// Register adds the supervisor to a node that is being opened.
func (s *Supervisor) Register(h *service.Host) {
	s.host = h
	h.Register(service.Service{Name: "pairs", Lead: s.lead})
}

// Leads reports whether this node owns the pairs.
func (s *Supervisor) Leads() bool { return s.pairs.Load() != nil }

// Facts returns what is known about a backend's pair. Only the leader knows anything.
func (s *Supervisor) Facts(backend mbox.Server) Facts {
	all := s.pairs.Load()
	if all == nil {
		return Facts{Backend: backend}
	}
	if p := (*all)[backend]; p != nil {
		return p.read()
	}
	return Facts{Backend: backend, OnLeader: true}
}

// All yields the facts of every pair, in no order.
func (s *Supervisor) All(yield func(Facts) bool) {
	all := s.pairs.Load()
	if all == nil {
		return
	}
	for _, p := range *all {
		if !yield(p.read()) {
			return
		}
	}
}

func (p *pair) read() Facts {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.facts
}

func (s *Supervisor) lead(ctx context.Context, _ *lead.Term) {
	var tasks sync.WaitGroup
	var current pairs
	for ctx.Err() == nil {
		changed := s.host.Changed()
		current = s.adjust(ctx, &tasks, current, s.host.State())

		sleep.For(ctx, minPause)
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}

	s.pairs.Store(nil)
	for _, p := range current {
		p.stopAll()
	}
	tasks.Wait()
}

// adjust ends the pairs whose roles have changed, and gives the others the workers that they need.
func (s *Supervisor) adjust(ctx context.Context, tasks *sync.WaitGroup, old pairs, v *fsm.View) pairs {
	next := pairs{}
	for backend, roles := range rolesIn(v) {
		next[backend] = old[backend]
		if next[backend] == nil || next[backend].roles != roles {
			next[backend] = &pair{roles: roles, stops: make([]func(), len(s.workers)), facts: Facts{Backend: backend, OnLeader: true}}
		}
	}
	s.pairs.Store(&next)

	for backend, p := range old {
		if next[backend] != p {
			p.stopAll()
		}
	}
	for _, p := range next {
		for i, w := range s.workers {
			if !w.neededBy(v, p.roles) {
				p.stop(i)
			} else if p.stops[i] == nil {
				p.stops[i] = w.start(ctx, tasks, p)
			}
		}
	}
	return next
}

func (p *pair) stop(worker int) {
	if stop := p.stops[worker]; stop != nil {
		stop()
		p.stops[worker] = nil
	}
}

func (p *pair) stopAll() {
	for worker := range p.stops {
		p.stop(worker)
	}
}
