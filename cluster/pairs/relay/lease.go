package relay

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"murder/cluster/peer/identity"
	"murder/cluster/service"
	"murder/fsm"
	"murder/internal/mbox"
)

var (
	callStop    = service.Method[stopRequest, service.None]{Name: "replication-stop", Access: service.Coordinators}
	callExpired = service.Method[service.None, []string]{Name: "replication-expired", Access: service.Coordinators} // a coordinator to the leader
)

const (
	// leaseTime outlasts an election, so that a change of leader closes no connection.
	leaseTime  = 3 * time.Second
	renewEvery = 500 * time.Millisecond
	// renewLimit also bounds the wait of a synchronously replicated delivery while there is no leader.
	renewLimit = time.Second
	// leaseMargin covers clocks that run at different rates, and a last write that began within the lease.
	leaseMargin = 250 * time.Millisecond
)

var (
	errNoLease   = errors.New("this coordinator has no contact with the leader")
	errForbidden = errors.New("the backend has been fenced, or its replica has changed")
)

// lease is the time until which this node may relay. It begins before a read barrier, so a node that has missed a fence stops
// within leaseTime of that fence.
type lease struct {
	until atomic.Pointer[time.Time]
	lost  atomic.Bool // it has expired, and a renewal has failed

	extending sync.Mutex
}

// Listening reports whether the relay's port should be open. Cyrus tries another coordinator only if its connection fails
// (backend.c, backend_connect).
func (s *Service) Listening() bool { return !s.lease.lost.Load() }

// valid also consults the wall clock: the monotonic one stands still while a virtual machine is suspended.
func (l *lease) valid() bool {
	until, now := l.until.Load(), time.Now()
	return until != nil && now.Before(*until) && now.Round(0).Before(until.Round(0))
}

// checkLease must directly precede each write to the replica, because this process may have waited or been paused. The lease comes
// first: a renewal cuts the sessions that it does not cover.
func (c *session) checkLease() error {
	if !c.lease.valid() {
		c.cut(errNoLease)
	}
	return context.Cause(c.ctx)
}

func (s *Service) renew(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, renewLimit)
	defer cancel()
	until := time.Now().Add(leaseTime)
	_, err := s.host.Barrier(ctx)

	s.lease.extending.Lock()
	defer s.lease.extending.Unlock()
	// No session outlives its lease. Its backend may have continued through another coordinator, and a command that has waited
	// here would undo newer ones.
	if !s.lease.valid() {
		for _, c := range s.open() {
			c.cut(errNoLease)
		}
		s.lease.lost.Store(err != nil)
	}
	if err != nil {
		return err
	}

	s.cutForbidden() // first, so that the new lease covers none of them
	s.lease.until.Store(&until)
	return nil
}

// run renews the lease, and watches the sessions.
func (s *Service) run(ctx context.Context) {
	for tick := time.Tick(renewEvery); ; {
		select {
		case <-tick:
		case <-ctx.Done():
			return
		}
		if !s.serving.Load() {
			continue
		}

		_ = s.renew(ctx) // it closes the port and the sessions if the lease has expired
		for _, c := range s.open() {
			s.checkSilence(c)
		}
	}
}

func (s *Service) open() (list []*session) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for c := range s.sessions {
		list = append(list, c)
	}
	return list
}

// cutForbidden closes the sessions that the local map no longer allows or no longer holds, and returns them.
func (s *Service) cutForbidden() (list []*session) {
	open, v := s.open(), s.host.State()
	targets := map[mbox.Server]mbox.Server{}
	for _, c := range open {
		if _, known := targets[c.backend]; !known {
			targets[c.backend], _ = Target(v, c.backend)
		}
		if targets[c.backend] != c.replica || v.Endpoint(c.replica) != c.endpoint {
			c.cut(errForbidden)
			list = append(list, c)
		}
	}
	return list
}

type stopRequest struct {
	Backend mbox.Server `json:"backend"`
	Index   uint64      `json:"index"` // of a map in which it may not replicate
}

func (s *Service) confirmStop(ctx context.Context, _ identity.Member, req stopRequest) (service.None, error) {
	if err := s.host.AwaitIndex(ctx, req.Index, leaseTime); err != nil {
		return nil, err
	}
	for _, c := range s.cutForbidden() {
		if c.backend == req.Backend {
			<-c.done // within finishLimit
		}
	}
	return nil, nil
}

// listExpired returns the relays that have no lease. Their next one begins with a barrier, and so with all that is committed now.
func (s *Service) listExpired(ctx context.Context, _ identity.Member, _ service.None) (nodes []string, _ error) {
	term, err := s.host.Leading()
	if err != nil {
		return nil, err
	}
	if _, err := term.Index(ctx); err != nil { // a later leader could have renewed them
		return nil, err
	}

	for _, node := range relays(s.host.State()) {
		if term.SinceRead(node.ID) > leaseTime+renewLimit+finishLimit+leaseMargin { // its sessions have drained too
			nodes = append(nodes, node.ID)
		}
	}
	return nodes, nil
}

// expiredRelays returns none if the leader does not respond, or has an older release.
func expiredRelays(ctx context.Context, h *service.Host) (nodes []string) {
	ctx, cancel := context.WithTimeout(ctx, service.CallTimeout)
	defer cancel()
	nodes, _ = callExpired.Leader(ctx, h, nil)
	return nodes
}

// AwaitStopped returns when no coordinator relays for a backend any more. Call it on a coordinator, after committing the change
// that forbids it. Only a coordinator that has just stopped responding delays it, by a little over three seconds.
func AwaitStopped(ctx context.Context, h *service.Host, backend mbox.Server) error {
	v := h.State()
	if replica, ok := Target(v, backend); ok {
		return fmt.Errorf("%s may still replicate to %s", backend, replica)
	}
	leases, cancel := context.WithTimeout(ctx, leaseTime+leaseMargin)
	defer cancel()

	expired := expiredRelays(leases, h)
	running := slices.DeleteFunc(relays(v), func(n fsm.Node) bool { return slices.Contains(expired, n.ID) })
	for r := range callStop.Each(leases, h, running, stopRequest{backend, v.Index()}) {
		if r.Err != nil {
			<-leases.Done() // even a refused connection proves nothing: a firewall can reject it
		}
	}
	return ctx.Err()
}
