// Package isolation tells a coordinator that is cut off from one whose cluster has lost its quorum.
//
// Neither can accept a change. The first should close its MUPDATE port, because Cyrus tries another coordinator only if its
// connection fails (backend.c, backend_connect). The second should keep serving lookups, because no other can do better.
package isolation

import (
	"context"
	"sync/atomic"
	"time"

	"murder/cluster/peer/identity"
	"murder/cluster/service"
	"murder/fsm"
)

const (
	checkEvery = time.Second
	// checksBeforeSurvey outlasts an election.
	checksBeforeSurvey = 3
)

// Service watches one node's contact with the leader.
type Service struct {
	host     *service.Host
	isolated atomic.Bool
}

// Register adds the service to a node that is being opened.
func (s *Service) Register(h *service.Host) {
	s.host = h
	if h.Role == identity.Coordinator {
		h.Register(service.Service{Name: "isolation", Run: s.run})
	}
}

// Connected is false while this node has no leader, and the others probably have one.
func (s *Service) Connected() bool { return !s.isolated.Load() || s.host.Leader() != "" }

func (s *Service) run(ctx context.Context) {
	leaderless := 0
	for tick := time.Tick(checkEvery); ; {
		select {
		case <-tick:
		case <-ctx.Done():
			return
		}

		leaderless++
		if s.host.Leader() != "" {
			leaderless = 0
		}
		isolated := leaderless >= checksBeforeSurvey && s.survey(ctx).isolated()

		before := s.isolated.Swap(isolated)
		if isolated && !before {
			s.host.Log.Warn("this coordinator is cut off from the cluster; it refuses MUPDATE connections, so that backends use another",
				"hint", "check the network between the nodes")
		}
	}
}

// survey counts the other members.
type survey struct {
	learners   int // frontends and agents, whether they respond or not
	withLeader int
	leaderless int
}

// isolated does not trust silence in a cluster of coordinators alone: two failed hosts cause it too, and Cyrus frontends then
// depend on this one.
func (s survey) isolated() bool {
	return s.withLeader > 0 || s.leaderless == 0 && s.learners > 0
}

func (s *Service) survey(ctx context.Context) (result survey) {
	for _, r := range service.CallStatus.AskAll(ctx, s.host, struct{}{}) {
		if r.Node.Role != fsm.RoleCoordinator {
			result.learners++
		}

		switch {
		case r.Err != nil, r.Node.ID == s.host.ID:
		case r.Out.Leader == "", r.Out.Leader == s.host.ID:
			result.leaderless++
		default:
			result.withLeader++
		}
	}
	return result
}
