package failover

import (
	"context"
	"fmt"
	"os"
	"strings"
	"time"

	"murder/cluster/admin"
	"murder/cluster/pairs/failover/decide"
	"murder/cluster/pairs/pairjob"
	"murder/cluster/pairs/pairstatus"
	"murder/cluster/peer/outcome"
	"murder/cluster/service/jobs"
	"murder/internal/fence"
	"murder/internal/mbox"
)

// optionalFenceLimit keeps a power switch that has died with its server from delaying a failover that does not need it.
const optionalFenceLimit = 10 * time.Second

func (s *Service) liveness(ctx context.Context, server mbox.Server, patient bool, except ...string) decide.Liveness {
	sign, node := s.cfg.Backends.Alive(ctx, server, patient, except...)
	return decide.Liveness{Server: server, Sign: sign, Node: node}
}

func (s *Service) runFenceExec(ctx context.Context, server mbox.Server) error {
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
	}
	return nil
}

// powerOff runs failover.fence_exec, and checks the result.
func (s *Service) powerOff(ctx context.Context, server mbox.Server) error {
	if err := s.runFenceExec(ctx, server); err != nil {
		return err
	}
	if alive := s.liveness(ctx, server, true); !alive.Off() {
		return fmt.Errorf("failover.fence_exec succeeded, but %s", alive)
	}
	return ctx.Err()
}

// mayStayOn reports whether a fenced backend can be replaced while it runs. Once both places of a protected pair's record are
// sealed, no frontend can acknowledge mail that only the backend has.
func (s *Service) mayStayOn(ctx context.Context, p pairjob.Params) bool {
	if !p.Automatic || decide.AutoFence(s.host.State(), p.Backend, p.Replica) != decide.FenceOptional {
		return false
	}
	verdict, err := s.cfg.Sync.Seal(ctx, p.Backend) // it returns the stored one
	return err == nil && verdict != nil && verdict.Safe
}

// tryPowerOff runs a fence program, if there is one, for a failover that does not depend on it.
func (s *Service) tryPowerOff(ctx context.Context, server mbox.Server) error {
	if len(s.cfg.FenceExec()) == 0 {
		return nil
	}
	limited, cancel := context.WithTimeout(ctx, optionalFenceLimit)
	defer cancel()

	err := s.runFenceExec(limited, server)
	if ctx.Err() != nil {
		return jobs.Postpone(pairjob.RetryDelay, ctx.Err())
	}
	if err != nil {
		s.host.Log.Warn("the fence program failed; the failover continues because the pair was protected", "backend", server, "err", err)
		s.host.Audit(admin.SiteEvent{Kind: admin.EventBackend, Subject: string(server), Bad: true,
			Text: "may still be running, because the fence program failed: see the log of " + s.host.ID})
	}
	return nil
}

// testFence really powers a server off. A program has no dry run that we could rely on.
func (s *Service) testFence(ctx context.Context, req Request) (Report, error) {
	v, server, err := s.find(ctx, req.Backend)
	if err != nil {
		return Report{}, err
	}
	argv := s.cfg.FenceExec()
	if len(argv) == 0 {
		return Report{}, outcome.Refuse("failover.fence_exec is not set on %s", s.host.ID)
	}
	if err := decide.CheckTestFence(v, server); err != nil {
		return Report{}, err
	}

	r := Report{Status: pairstatus.Of(v, server, nil), Plan: fmt.Sprintf("%s runs this as in a failover: %s %s\nThat really powers %[3]s off, so you must start it again.",
		s.host.ID, strings.Join(argv, " "), server)}
	if primary := v.Pair(server).Primary(); primary != "" {
		r.Plan += deferralWarning(v, primary, primary)
	}
	if !req.Apply {
		return r, nil
	}
	s.host.Log.Warn("testing failover.fence_exec", "backend", server, "by", req.By)
	wasUp := !s.liveness(ctx, server, false).Off()
	if err := s.powerOff(ctx, server); err != nil {
		return r, outcome.Refuse("%v", err)
	}
	r.Applied, r.Plan = true, fmt.Sprintf("failover.fence_exec works on %s: %s is off. Start it again, and repeat the test on the other coordinators.", s.host.ID, server)
	if !wasUp {
		r.Plan = fmt.Sprintf("failover.fence_exec exited with 0 on %s, but its effect is untested: %s did not respond before it either. "+
			"Start that server, and repeat the test.", s.host.ID, server)
	}
	return r, nil
}
