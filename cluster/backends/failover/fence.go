package failover

import (
	"context"
	"fmt"
	"os"
	"strings"

	"murder/cluster/outcome"
	"murder/internal/fence"
	"murder/internal/mbox"
)

// powerOff runs failover.fence_exec, and checks the result.
func (s *Service) powerOff(ctx context.Context, server mbox.Server) error {
	argv, socket := s.cfg.FenceExec(), os.Getenv(fence.SocketVariable)
	if len(argv) == 0 {
		return fmt.Errorf("failover.fence_exec is not set on %s", s.host.ID)
	}
	switch byHelper, err := fence.Run(ctx, socket, argv, string(server)); {
	case err != nil && socket != "" && !byHelper:
		return fmt.Errorf("failover.fence_exec failed on %s, in the daemon's sandbox because murder-fence.socket is stopped or reads another configuration: %w",
			s.host.ID, err)
	case err != nil:
		return fmt.Errorf("failover.fence_exec failed on %s: %w", s.host.ID, err)
	case s.responds(ctx, server):
		return fmt.Errorf("failover.fence_exec succeeded, but %s still responds", server)
	}
	return nil
}

// testFence really powers a server off. A program has no dry run that we could rely on.
func (s *Service) testFence(ctx context.Context, req Request) (Report, error) {
	v, b, err := s.find(ctx, req.Backend)
	if err != nil {
		return Report{}, err
	}
	argv := s.cfg.FenceExec()
	_, switching := v.SwitchoverOf(b.Name)
	switch records, _ := v.Count(b.Name); {
	case len(argv) == 0:
		return Report{}, outcome.Refuse("failover.fence_exec is not set on %s", s.host.ID)
	case records > 0 && !v.Fenced(b.Name), switching:
		return Report{}, outcome.Refuse("%s serves users, and the test would power it off: test its replica, or first run murderctl backend switch-over %[1]s", b.Name)
	case v.Fenced(b.ReplicaOf):
		return Report{}, outcome.Refuse("%s is taking over from %s, and the test would power it off: see murderctl backend replica list", b.Name, b.ReplicaOf)
	}
	r := Report{Status: statusOf(v, b.Name, nil), Plan: fmt.Sprintf("%s runs this as in a failover: %s %s\nThat really powers %[3]s off, so you must start it again.",
		s.host.ID, strings.Join(argv, " "), b.Name)}
	if !req.Apply {
		return r, nil
	}
	s.host.Log.Warn("testing failover.fence_exec", "backend", b.Name, "by", req.By)
	wasUp := s.responds(ctx, b.Name)
	if err := s.powerOff(ctx, b.Name); err != nil {
		return r, outcome.Refuse("%v", err)
	}
	r.Applied, r.Plan = true, fmt.Sprintf("failover.fence_exec works on %s: %s is off. Start it again, and repeat the test on the other coordinators.", s.host.ID, b.Name)
	if !wasUp {
		r.Plan = fmt.Sprintf("failover.fence_exec exited with 0 on %s, but its effect is untested: %s did not respond before it either. "+
			"Start that server, and repeat the test.", s.host.ID, b.Name)
	}
	return r, nil
}
