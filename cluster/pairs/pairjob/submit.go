package pairjob

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"murder/cluster/service"
	"murder/cluster/service/jobs"
	"murder/fsm"
)

// RetryDelay is the time between two attempts of a job that waits for a backend.
const RetryDelay = 2 * time.Second

// Submit starts a job in place of the backend's unfinished one, if there is any.
func Submit(ctx context.Context, h *service.Host, runner *jobs.Runner, kind string, p Params, by string) error {
	name := ItemName(p.Backend)
	if it, open := h.State().OpenJobItem(name); open {
		if p.Automatic && IsRunning(h.State(), p.Backend) {
			return fmt.Errorf("a job for %s is running", p.Backend)
		}
		if err := runner.Abort(ctx, it.ID.Job); err != nil {
			return err
		}
	}

	for changed := h.Changed(); ; changed = h.Changed() {
		if _, open := h.State().OpenJobItem(name); !open {
			break
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return fmt.Errorf("waiting for the previous job of %s to stop: %w", p.Backend, ctx.Err())
		}
	}

	data, err := json.Marshal(p)
	if err != nil {
		return err
	}
	h.Log.Warn("backend "+kind+" requested", "backend", p.Backend, "by", by)
	spec := fsm.JobSpec{Kind: kind, Title: "backend " + kind + " " + string(p.Backend), By: by, Params: string(data)}
	spec.Limits.Parallel = fsm.MaxJobParallel // the limit is for all jobs of a kind, and pairs must not wait for each other
	_, err = runner.Submit(ctx, spec, []fsm.ItemSpec{{Name: name}})
	return err
}

// Handle registers a kind of job. An attempt does not delay a command that replaces the job. A fence program can hang for minutes
// if the power switch has failed with its server, and the operator then repeats the failover with --is-off.
func Handle(h *service.Host, runner *jobs.Runner, kind string, run func(context.Context, *jobs.Task, Params) error) {
	attempt := func(ctx context.Context, t *jobs.Task) error {
		var p Params
		if err := json.Unmarshal([]byte(t.Job.Params), &p); err != nil {
			return jobs.Permanent(err)
		}

		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		if kind == KindFailover {
			go interruptFencing(ctx, h, t, cancel)
		}

		err := run(ctx, t, p)
		if err != nil && aborted(h.State(), t) {
			return jobs.ErrSuspended // a failed item would stay open, and exclude the next job
		}
		return err
	}
	runner.Handle(kind, jobs.Kind{Run: attempt, Inspect: "murderctl backend replica list # job"})
}

// interruptFencing calls cancel if the job is aborted before it has changed the replica. The fence stays.
func interruptFencing(ctx context.Context, h *service.Host, t *jobs.Task, cancel func()) {
	for {
		changed := h.Changed()
		v := h.State()
		it, _ := v.JobItem(t.Item.ID)
		if it.Step == StepFencing && aborted(v, t) {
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
