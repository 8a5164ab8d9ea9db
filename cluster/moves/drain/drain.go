// Package drain plans the moves that empty a backend, fill a new one or even out all. It measures the backends
// (survey.go), has package balance choose the moves (plan.go), and hands them to package move.
//
// Sizes change all the time, so no two plans are equal. A node therefore caches the plan that it has shown, and starts
// exactly that one.
package drain

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"murder/cluster/admin"
	"murder/cluster/backends"
	"murder/cluster/moves/move"
	"murder/cluster/peer/identity"
	"murder/cluster/peer/outcome"
	"murder/cluster/service"
	"murder/internal/mbox"
	"murder/internal/placement"
)

const (
	cacheFor  = time.Hour // as long as package plans caches a digest
	cacheSize = 8         // a plan can have 200,000 moves
)

// Config connects the service to its node.
type Config struct {
	Mover    *move.Service
	Backends *backends.Registry
	// Placement returns where this node places new users, or nil unless it is serving as a frontend.
	Placement func() *placement.Config
}

// Service makes plans on a coordinator, and reports its placement rules on a frontend.
type Service struct {
	host *service.Host
	cfg  Config

	mu    sync.Mutex
	shown []shown // oldest first
}

// shown is a plan that an operator has seen.
type shown struct {
	key    string
	at     time.Time
	source mbox.Server // of a drain
	Preview
}

// Register adds the service to a node that is being opened.
func (s *Service) Register(h *service.Host, cfg Config) {
	s.host, s.cfg = h, cfg
	h.Register(service.Service{Name: "drain", Calls: []service.Call{
		callPolicy.Handle(func(context.Context, identity.Member, service.None) ([]policy, error) {
			return s.localPolicy(), nil
		}),
	}})
}

// The endpoints of Routes.
var (
	Plan = admin.Endpoint[Query, Preview]{Method: "POST", Path: "/v1/backends/balance/preview", ReadOnly: true, Access: admin.AccessAdmin, Timeout: 2 * time.Hour,
		Summary: "Plan the moves that drain a backend, fill one, or rebalance all. On a coordinator."}
	Apply = admin.Endpoint[Start, move.PlanStatus]{Method: "POST", Path: "/v1/backends/balance", Subject: "a plan of moves", Event: "started", Access: admin.AccessAdmin, Timeout: 10 * time.Minute,
		Summary: "Start the plan that this node has returned for the same query within the last hour. Without moves, its `id` is 0."}
)

// Routes returns the service's part of the admin API.
func Routes(s *Service) []admin.Route {
	return []admin.Route{
		Plan.Handle(s.preview),
		Apply.Handle(s.start),
	}
}

// key is equal for queries that get the same moves.
func (q Query) key() string {
	return fmt.Sprintf("%q %q %q %q %t", q.By, q.Goal, q.Server, q.To, q.ByCount)
}

func (s *Service) cached(q Query) (shown, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.shown = slices.DeleteFunc(s.shown, func(p shown) bool { return s.host.Now().Sub(p.at) > cacheFor })
	if i := slices.IndexFunc(s.shown, func(p shown) bool { return p.key == q.key() }); i >= 0 {
		return s.shown[i], true
	}
	return shown{}, false
}

// cache replaces the plan of a query, if any, by the given ones.
func (s *Service) cache(q Query, with ...shown) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.shown = append(slices.DeleteFunc(s.shown, func(p shown) bool { return p.key == q.key() }), with...)
	s.shown = slices.Delete(s.shown, 0, max(0, len(s.shown)-cacheSize))
}

func (s *Service) preview(ctx context.Context, q Query) (Preview, error) {
	site, err := s.newSite(ctx, q)
	if err != nil {
		return Preview{}, err
	}
	p, ok := s.cached(q)
	if !ok || !q.Shown || len(p.Moves) == 0 || !site.canApply(p.Preview) {
		if err := site.survey(ctx); err != nil {
			return Preview{}, err
		}
		p = shown{key: q.key(), source: site.source, Preview: site.plan()}
		notes, err := site.Inspect(ctx, p.Moves)
		if err != nil {
			return Preview{}, err
		}
		p.Notes = append(p.Notes, notes...)
		p.at = s.host.Now() // the survey can take long
		s.cache(q, p)
	}
	p.estimate(site.Limits)
	if len(p.Moves) > 0 {
		p.Notes = slices.Concat(p.Notes, s.cfg.Mover.WaitNotes(ctx, q.Options))
	}
	return p.Preview, nil
}

func (s *Service) start(ctx context.Context, req Start) (status move.PlanStatus, err error) {
	p, ok := s.cached(req.Query)
	if !ok || p.Fingerprint != req.Fingerprint {
		return status, outcome.Refuse("node %s does not have that plan any more: repeat the command", s.host.ID)
	}
	if p.source != "" { // first, so that of two opposing drains at least one sees the other
		undo, failed := s.cfg.Backends.Drain(ctx, p.source)
		if failed != nil {
			return status, failed
		}
		defer func() {
			if err != nil {
				err = errors.Join(err, undo(ctx))
			}
		}()
	}
	if len(p.Moves) > 0 {
		site, err := s.newSite(ctx, req.Query)
		if err != nil {
			return status, err
		}
		if to, why := site.closedTarget(p.Moves); why != "" {
			return status, outcome.Refuse("%s cannot receive users any more: %s", to, why)
		}
		req.Title = p.Title
		id, err := s.cfg.Mover.Submit(ctx, req.Options, p.Moves)
		if err != nil {
			return status, err
		}
		status, _ = move.PlanOf(s.host.State(), id, 0)
	}
	s.cache(req.Query)
	return status, nil
}

// closedTarget returns a target of the moves that cannot receive users, and why.
func (s *site) closedTarget(moves []move.Request) (mbox.Server, string) {
	open := map[mbox.Server]bool{}
	for _, m := range moves {
		if open[m.To] {
			continue
		}
		if why := s.closed(m.To); why != "" {
			return m.To, why
		}
		open[m.To] = true
	}
	return "", ""
}
