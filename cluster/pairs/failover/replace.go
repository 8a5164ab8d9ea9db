package failover

import (
	"context"

	"murder/cluster/service/jobs"
	"murder/fsm"
)

// runReplaceable runs an attempt at a job so that it does not delay a command that replaces the job. A fence program can hang
// for minutes if the power switch has failed with its server, and the operator then repeats the failover with --is-off.
func (s *Service) runReplaceable(ctx context.Context, t *jobs.Task, run func(context.Context) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if t.Job.Kind == kindFailover {
		go s.interruptFencing(ctx, t, cancel)
	}

	err := run(ctx)
	if err != nil && aborted(s.host.State(), t) {
		return jobs.ErrSuspended // a failed item would stay open, and exclude the next job
	}
	return err
}

// interruptFencing calls cancel if the job is aborted before it has changed the replica. The fence stays.
func (s *Service) interruptFencing(ctx context.Context, t *jobs.Task, cancel func()) {
	for {
		changed := s.host.Changed()
		v := s.host.State()
		it, _ := v.JobItem(t.Item.ID)
		if it.Step == stepFencing && aborted(v, t) {
			cancel()
		}

		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}

func aborted(v *fsm.View, t *jobs.Task) bool {
	job, _ := v.Job(t.Job.ID)
	return job.State == fsm.JobAborted
}
