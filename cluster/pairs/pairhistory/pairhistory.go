// Package pairhistory records each pair's protection and lag over the last day.
//
// The leader takes the samples. No decision depends on them, so they stay out of the Raft log: each other coordinator
// merges its history with the leader's, and all keep theirs in a file.
package pairhistory

import (
	"context"
	"fmt"
	"sync"
	"time"

	"murder/cluster/admin"
	"murder/cluster/pairs/pairstatus"
	"murder/cluster/peer/identity"
	"murder/cluster/service"
	"murder/internal/mbox"
)

var (
	callRead     = service.Method[service.None, []admin.PairHistory]{Name: "pair-history", Access: service.Frontends}
	callExchange = service.Method[[]admin.PairHistory, []admin.PairHistory]{Name: "pair-history-exchange", Access: service.Coordinators}
)

const (
	sampleEvery   = 5 * time.Second
	exchangeEvery = 30 * time.Second
	saveEvery     = 5 * time.Minute
)

// Config is what the service needs of its node.
type Config struct {
	Statuses func() []pairstatus.Status // called on the leader
	File     string
}

// Service keeps the histories on a coordinator, and fetches them on a frontend.
type Service struct {
	host *service.Host
	cfg  Config

	mu   sync.Mutex
	kept []admin.PairHistory // replaced, never changed
}

// Register adds the service to a node.
func (s *Service) Register(h *service.Host, cfg Config) {
	s.host, s.cfg = h, cfg
	if h.Role == identity.Coordinator { // not in run, which waits for a map: the history is most useful during an outage
		s.restore()
	}

	h.Register(service.Service{Name: "pair-history", Run: s.run, Calls: []service.Call{
		callRead.Handle(func(context.Context, identity.Member, service.None) ([]admin.PairHistory, error) {
			return s.current(), nil
		}),
		callExchange.Handle(func(_ context.Context, _ identity.Member, theirs []admin.PairHistory) ([]admin.PairHistory, error) {
			s.add(s.owner(), theirs)
			return s.current(), nil
		}),
	}})
}

// Routes returns the service's part of the admin API.
func Routes(s *Service) []admin.Route {
	return []admin.Route{admin.GetPairHistory.Handle(s.read)}
}

func (s *Service) read(ctx context.Context, _ admin.None) ([]admin.PairHistory, error) {
	if !s.host.Member() {
		return nil, service.ErrNotMember
	}

	var leaders []admin.PairHistory
	if !s.leads() {
		var err error
		leaders, err = callLeader(ctx, s.host, callRead, nil)
		if err != nil && s.host.Role != identity.Coordinator {
			return nil, fmt.Errorf("the leader did not send it, so try a coordinator: %w", err)
		}
	}
	return merge(s.host.Now(), s.owner(), leaders, s.current()), nil
}

func (s *Service) run(ctx context.Context) {
	if s.host.Role != identity.Coordinator {
		return
	}

	defer s.store()

	var last exchange
	samples, saves := time.Tick(sampleEvery), time.Tick(saveEvery)
	for {
		select {
		case <-ctx.Done():
			return
		case <-saves:
			s.store()
		case <-samples:
			last = s.update(ctx, last)
		}
	}
}

// exchange says when a follower last merged its history with a leader's.
type exchange struct {
	leader string
	at     time.Time
}

func (s *Service) update(ctx context.Context, last exchange) exchange {
	if s.leads() {
		owner := s.owner()
		s.add(owner, sample(s.host.Now(), owner, s.cfg.Statuses()))
		return exchange{}
	}

	leader := s.host.Leader()
	if leader == "" || leader == last.leader && time.Since(last.at) < exchangeEvery {
		return last
	}
	theirs, err := callLeader(ctx, s.host, callExchange, s.current())
	if err != nil { // as with a leader of an older release
		s.host.Log.Debug("history of the pairs not exchanged", "leader", leader, "err", err)
	}
	s.add(sameOwner, theirs) // a follower's roles may be outdated, and joined histories cannot be separated
	return exchange{leader, time.Now()}
}

// callLeader tries only once: a page must not wait for an election.
func callLeader[In any](ctx context.Context, h *service.Host, m service.Method[In, []admin.PairHistory], in In) ([]admin.PairHistory, error) {
	ctx, cancel := context.WithTimeout(ctx, service.CallTimeout)
	defer cancel()
	return m.LeaderOnce(ctx, h, in)
}

func (s *Service) leads() bool {
	_, err := s.host.Leading()
	return err == nil
}

// owner makes a history follow its users through renames, switchovers and failovers.
func (s *Service) owner() ownerFunc {
	v := s.host.State()
	return func(backend string) string { return string(v.Active(v.Serving(v.CurrentName(mbox.Server(backend))))) }
}

func (s *Service) add(owner ownerFunc, more []admin.PairHistory) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.kept = merge(s.host.Now(), owner, more, s.kept)
}

func (s *Service) current() []admin.PairHistory {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.kept
}

func (s *Service) restore() {
	stored, err := load(s.cfg.File)
	if err != nil {
		s.host.Log.Warn("history of the pairs is unreadable, and will be replaced", "file", s.cfg.File, "err", err)
	}
	s.add(sameOwner, stored)
}

func (s *Service) store() {
	if err := save(s.cfg.File, s.current()); err != nil {
		s.host.Log.Warn("history of the pairs not saved", "file", s.cfg.File, "err", err)
	}
}
