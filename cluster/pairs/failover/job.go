package failover

import (
	"context"
	"fmt"

	"murder/cluster/pairs/failover/decide"
	"murder/cluster/pairs/pairjob"
	"murder/cluster/pairs/relay"
	"murder/cluster/service/jobs"
	"murder/internal/mbox"
)

// failOver is the job. Every step can be repeated.
func (s *Service) failOver(ctx context.Context, t *jobs.Task, p pairjob.Params) error {
	if t.Item.Step != pairjob.StepPreparing && t.Item.Step != pairjob.StepSwitching {
		if err := s.fence(ctx, t, p); err != nil {
			return err
		}
	}

	var has map[mbox.Name]bool
	var err error
	if t.Item.Step != pairjob.StepSwitching {
		if err := advance(t, pairjob.StepPreparing); err != nil {
			return err
		}
		if has, err = s.prepare(ctx, p); err != nil {
			return s.decideAgain(ctx, p, err)
		}
		if err := advance(t, pairjob.StepSwitching); err != nil {
			return err
		}
	}

	switched, missing, err := s.switchRecords(ctx, t, p, has)
	if err != nil {
		return s.decideAgain(ctx, p, err)
	}
	s.auditFailover(p, t.Job.By)
	s.host.Log.Warn("backend failed over", "backend", p.Backend, "replica", p.Replica, "mailboxes", switched, "missing", missing)
	return nil
}

// decideAgain follows a failure at the replica. An automatic failover gives way to a backend that works again, unless users have
// switched. Otherwise it is retried.
func (s *Service) decideAgain(ctx context.Context, p pairjob.Params, cause error) error {
	v := s.host.State()
	if !p.Automatic || !decide.NeverSwitched(v, v.Pair(p.Backend)) || !s.liveness(ctx, p.Backend, false).Greets() {
		return jobs.Postpone(pairjob.RetryDelay, cause)
	}

	test, err := s.cfg.Backends.Health.TestSpool(ctx, p.Backend)
	if err != nil || len(test.Unopenable()) > 0 || s.whyUnusable(ctx, p.Replica) == "" {
		return jobs.Postpone(pairjob.RetryDelay, cause)
	}
	s.host.Log.Warn("automatic failover canceled", "backend", p.Backend, "err", cause)
	return s.giveUp(ctx, p, jobs.Aborted(fmt.Sprintf("the backend works again, and its replica does not: %v", cause)))
}

// advance records the next step, unless the job has been paused or aborted.
func advance(t *jobs.Task, step string) error {
	if err := t.Continue(); err != nil {
		return err
	}
	return t.Step(step, "")
}

// fence returns nil once nothing on the backend can reach users or the replica.
func (s *Service) fence(ctx context.Context, t *jobs.Task, p pairjob.Params) error {
	if !s.host.State().Fenced(p.Backend) {
		switch err := s.checkWritable(ctx, p.Replica); {
		case err != nil && p.Automatic: // doctor reports it, because nobody has seen it
			return jobs.Permanent(fmt.Errorf("%w. After that, murderctl backend replica auto clears this error", err))
		case err != nil:
			return jobs.Aborted(fmt.Sprintf("nothing was changed: %v", err))
		}
	}
	if err := t.Step(pairjob.StepFencing, ""); err != nil {
		return err
	}
	if p.Automatic {
		if err := s.fenceUnattended(ctx, t, p); err != nil {
			return err
		}
	} else if err := pairjob.SetFence(ctx, s.host, p.Backend, p.Replica); err != nil {
		return jobs.Postpone(pairjob.RetryDelay, err)
	}

	if err := s.seal(ctx, t, p); err != nil {
		return err
	}

	stopped := make(chan error, 1) // a dead coordinator's lease expires while the backend is powered off
	go func() { stopped <- relay.AwaitStopped(ctx, s.host, p.Backend) }()
	if !p.IsOff {
		if err := s.powerOffFenced(ctx, p); err != nil {
			return err
		}
	}
	if err := <-stopped; err != nil {
		return jobs.Postpone(pairjob.RetryDelay, err)
	}
	return nil
}

// powerOffFenced never takes both servers of a pair. Each job stores its own fence before it reads the other server's, so of two
// opposite failovers at least one stops here.
func (s *Service) powerOffFenced(ctx context.Context, p pairjob.Params) error {
	if _, err := s.host.Barrier(ctx); err != nil {
		return jobs.Postpone(pairjob.RetryDelay, err)
	}
	if s.host.State().Fenced(p.Replica) {
		return s.giveUp(ctx, p, jobs.Permanent(fmt.Errorf("%s was not powered off, because %s is fenced too: see murderctl backend replica list", p.Backend, p.Replica)))
	}

	if s.mayStayOn(ctx, p) {
		return s.tryPowerOff(ctx, p.Backend)
	}
	err := s.powerOff(ctx, p.Backend)
	switch {
	case err == nil:
		return nil
	case p.Automatic: // no operator is there to lift the fence if the backend recovers
		return s.giveUp(ctx, p, jobs.Permanent(fmt.Errorf("%w; the fence is lifted. Fail over by hand, because this pair's next automatic attempt is in an hour. "+
			"After you correct the program, murderctl backend replica auto clears this error", err)))
	}
	return jobs.Permanent(fmt.Errorf("%w; power %s off and run murderctl backend fail-over %[2]s --is-off --yes, "+
		"or lift the fence with murderctl backend return %[2]s", err, p.Backend))
}

// giveUp ends a failover with a result. It lifts the fence, unless users have switched, as by another job.
func (s *Service) giveUp(ctx context.Context, p pairjob.Params, result error) error {
	if err := ctx.Err(); err != nil { // a test or the program was interrupted, and the next worker runs it again
		return jobs.Postpone(pairjob.RetryDelay, err)
	}
	if v := s.host.State(); !decide.NeverSwitched(v, v.Pair(p.Backend)) {
		return result
	}
	if err := pairjob.LiftFence(ctx, s.host, p.Backend, s.cfg.Sync.Forget); err != nil {
		return jobs.Postpone(pairjob.RetryDelay, err)
	}
	return result
}
