// Package nearquota lists the users whose storage quota is nearly full.
//
// IMAP cannot list quotas, so each inbox takes a command. Only the leader sends them, only on request, and it caches the
// result: the cost to Cyrus does not depend on the number of viewers or nodes.
package nearquota

import (
	"context"
	"sync"
	"time"

	"murder/cluster/admin"
	"murder/cluster/backends"
	"murder/cluster/peer/identity"
	"murder/cluster/peer/outcome"
	"murder/cluster/service"
	"murder/internal/mbox"
)

var callList = service.Method[service.None, admin.NearQuota]{Name: "near-quota", Access: service.Frontends}

// patience is how long a request waits for the readings that it has started.
const patience = 700 * time.Millisecond

// Service reads the quotas on the leader, and queries the leader elsewhere.
type Service struct {
	host  *service.Host
	admin backends.Admin

	walking sync.Mutex // keeps the walks of the map to one CPU

	mu       sync.Mutex
	readings map[mbox.Server]reading
}

// Register adds the service to a node.
func (s *Service) Register(h *service.Host, registry *backends.Registry) {
	s.host, s.admin = h, registry.Admin(backends.ReachInService)
	// A frontend learns nothing new: it can read each user's quota as their proxy.
	h.Register(service.Service{Name: "near-quota", Calls: []service.Call{callList.Handle(s.list)}})
}

// Routes returns the service's part of the admin API.
func Routes(s *Service) []admin.Route {
	return []admin.Route{admin.ListNearQuota.Handle(func(ctx context.Context, _ admin.None) (list admin.NearQuota, err error) {
		if !s.host.Member() {
			return list, service.ErrNotMember
		}
		return callList.Leader(ctx, s.host, nil)
	})}
}

func (s *Service) list(ctx context.Context, _ identity.Member, _ service.None) (admin.NearQuota, error) {
	if _, err := s.host.Leading(); err != nil {
		return admin.NearQuota{}, err
	}
	if s.admin.Authname() == "" {
		return admin.NearQuota{}, outcome.Refuse("the leader %s cannot read quotas: set move.authname on all coordinators", s.host.ID)
	}

	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	for _, done := range s.startDue() {
		select {
		case <-done:
		case <-ctx.Done():
		}
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	return summarize(s.readings), nil
}

// startDue also drops the readings of servers that no longer have mailboxes.
func (s *Service) startDue() (started []chan struct{}) {
	s.mu.Lock()
	defer s.mu.Unlock()

	current := make(map[mbox.Server]reading)
	for c := range s.host.State().Servers {
		r := s.readings[c.Server]
		if r.due(time.Now()) {
			r.running = true
			done := make(chan struct{})
			started = append(started, done)
			s.host.Go(func(ctx context.Context) {
				defer close(done)
				s.refresh(ctx, c.Server, r)
			})
		}
		current[c.Server] = r
	}
	s.readings = current
	return started
}

// refresh reads all users of a backend, or between such scans only the listed ones, so that a raised quota shows soon.
func (s *Service) refresh(ctx context.Context, server mbox.Server, r reading) {
	scan := r.scanDue(time.Now())
	inboxes := s.listedInboxes(server, r)
	if scan {
		inboxes = s.allInboxes(server)
	}
	found, err := s.read(ctx, server, inboxes)

	s.mu.Lock()
	defer s.mu.Unlock()
	s.readings[server] = r.after(time.Now(), scan, found, err)
}
