package failover

import (
	"context"
	"time"

	"murder/cluster/admin"
	"murder/cluster/peer/identity"
	"murder/cluster/peer/outcome"
	"murder/cluster/service"
	"murder/fsm"
	"murder/internal/mbox"
)

// A planned restart of Cyrus suspends its automatic failover. Only the server's agent knows about it, and the leader asks. So
// the pair's setting never changes, nothing is left to undo after an interruption, and a host that dies still fails over.

const (
	// MaxRestart is the longest time for which one request suspends automatic failover.
	MaxRestart = 24 * time.Hour
	// agentPatience is how long an agent may be silent, or take to respond, before its host is presumed dead.
	agentPatience = 3 * time.Second
)

// callRestarting returns the time that is left, because the clocks of two nodes may differ.
var callRestarting = service.Method[mbox.Server, time.Duration]{Name: "failover-restarting", Access: service.Coordinators}

// Restart announces that a Cyrus server may not respond for a while. It replaces the previous announcement.
type Restart struct {
	Backend mbox.Server `json:"backend"`
	Seconds int         `json:"seconds"` // from now; 0 ends the suspension
}

type plannedRestart struct {
	server mbox.Server
	until  time.Time
}

func (s *Service) expectRestart(_ context.Context, req Restart) (admin.None, error) {
	switch {
	case s.host.Role != identity.Agent:
		return admin.None{}, outcome.Refuse("node %s is not an agent: send this to the agent on the Cyrus server", s.host.ID)
	case req.Seconds < 0 || req.Seconds > int(MaxRestart.Seconds()):
		return admin.None{}, outcome.Refuse("the time must be between 0s and %v", MaxRestart)
	}
	s.restart.Store(&plannedRestart{req.Backend, s.host.Now().Add(time.Duration(req.Seconds) * time.Second)})
	return admin.None{}, nil
}

func (s *Service) restartTimeLeft(_ context.Context, _ identity.Member, server mbox.Server) (time.Duration, error) {
	planned := s.restart.Load()
	if planned == nil || s.host.State().CurrentName(planned.server) != server {
		return 0, nil
	}
	return planned.until.Sub(s.host.Now()), nil
}

// refuseDuringRestart runs on the leader. It does not wait for the agent of a dead host.
func (s *Service) refuseDuringRestart(ctx context.Context, backend mbox.Server) error {
	term, err := s.host.Leading()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, agentPatience)
	defer cancel()

	v := s.host.State()
	for n := range v.Nodes {
		if n.Role != fsm.RoleAgent || !v.WritesFor(n.ID, backend) || term.Silence(n.ID) > agentPatience {
			continue
		}
		if left, _ := callRestarting.Call(ctx, s.host, n, backend); left > 0 { // an agent that fails has announced nothing
			return outcome.Refuse("backend join is restarting Cyrus there, and may take another %v", left.Round(time.Second))
		}
	}
	return nil
}
