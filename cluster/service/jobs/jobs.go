// Package jobs runs long work that survives the loss of any coordinator. A job is a list of items in the replicated
// state (fsm/jobs.go). The leader leases items to workers within the job's limits (scheduler.go). A worker runs the
// handler of the job's kind and records its steps (worker.go, task.go). When a lease expires, another worker resumes the
// item from the last recorded step, so every step of a handler must be safe to repeat.
//
// Jobs and items are read directly from an fsm.View.
package jobs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"murder/cluster/admin"
	"murder/cluster/consensus/commit"
	"murder/cluster/peer/identity"
	"murder/cluster/peer/outcome"
	"murder/cluster/service"
	"murder/fsm"
)

// Kind is the code behind one kind of job.
type Kind struct {
	// Run works on one item until it is done. ctx ends when the lease is lost, and Run must then stop. An error is
	// retried with a backoff, unless it comes from Permanent, Postpone or the task.
	Run func(ctx context.Context, t *Task) error
	// Abort cleans up an item of an aborted job that Run has started but not finished; nil if there is nothing to do.
	Abort func(ctx context.Context, t *Task) error
	// Cleanup removes what an item has left behind, some time after Run or Abort has returned Retain.
	Cleanup func(ctx context.Context, t *Task) error
	// Inspect is the command that shows a job, without its ID. Findings name it.
	Inspect string
	// Pace, if set, returns the share of its job's rate that a running item may use now. At 0, Task.Throttle waits.
	Pace func(fsm.JobItem) float64
}

// Config configures a Runner.
type Config struct {
	Lease   time.Duration // default 10 s
	Backoff time.Duration // before the first retry, doubled for each further one; default 1 min
}

// Runner is one node's part in running jobs. Only coordinators can change jobs.
type Runner struct {
	host  *service.Host
	cfg   Config
	kinds map[string]Kind
}

// New registers the jobs service.
func New(h *service.Host, cfg Config) *Runner {
	cfg.Lease, cfg.Backoff = cmp.Or(cfg.Lease, 10*time.Second), cmp.Or(cfg.Backoff, time.Minute)
	r := &Runner{h, cfg, map[string]Kind{}}
	s := service.Service{Name: "jobs", Lead: r.schedule, Findings: r.findings}
	if h.Role == identity.Coordinator {
		s.Run = r.work
	}
	h.Register(s)
	return r
}

// Handle adds a kind of job. It may only be called while the node is being opened. All coordinators need the same kinds.
func (r *Runner) Handle(name string, kind Kind) { r.kinds[name] = kind }

const (
	defaultParallel = 8
	defaultAttempts = 3
	batchBytes      = 128 << 10 // of one AddJobItems, well below the limit of a log entry
	cleanupTimeout  = 10 * time.Second
)

// Submit stores a job, starts it and returns its ID. No item runs before all are stored. If the tables are full, the
// oldest finished jobs without failed items and clean-ups are removed first.
func (r *Runner) Submit(ctx context.Context, spec fsm.JobSpec, items []fsm.ItemSpec) (uint32, error) {
	if _, ok := r.kinds[spec.Kind]; !ok {
		return 0, r.unknownKind(spec.Kind)
	}
	spec.Created = r.host.Now().Unix()
	spec.Limits.Parallel, spec.Limits.Attempts = cmp.Or(spec.Limits.Parallel, defaultParallel), cmp.Or(spec.Limits.Attempts, defaultAttempts)
	id, err := r.create(ctx, spec, len(items))
	if err != nil {
		return 0, err
	}
	for len(items) > 0 && err == nil {
		n := batchLen(items)
		err = r.host.Propose(ctx, fsm.AddJobItems{Job: id, Items: items[:n]})
		items = items[n:]
	}
	if err != nil {
		// Free the names now. If this fails too, the leader removes the draft later.
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTimeout)
		defer cancel()
		return 0, errors.Join(fmt.Errorf("the job was not started: %w", err), r.remove(ctx, id))
	}
	if err := r.control(ctx, id, fsm.StartJob); err != nil {
		return id, fmt.Errorf("starting job %d: %w", id, err)
	}
	if spec.By == admin.AutoFailover { // other jobs have the record of their request
		r.host.Audit(admin.SiteEvent{Subject: spec.Title, Text: fmt.Sprintf("was started (job %d)", id), By: spec.By})
	}
	return id, nil
}

func (r *Runner) unknownKind(kind string) error {
	return outcome.Refuse("node %s cannot run jobs of kind %q: give all coordinators the same version and configuration", r.host.ID, kind)
}

// create adds a draft under the next ID.
func (r *Runner) create(ctx context.Context, spec fsm.JobSpec, items int) (uint32, error) {
	for {
		if _, err := r.host.Barrier(ctx); err != nil {
			return 0, err
		}
		v := r.host.State()
		jobs := slices.Collect(v.Jobs)
		if err := r.makeSpace(ctx, jobs, items); err != nil {
			return 0, err
		}
		id := uint32(1)
		if len(jobs) > 0 {
			id = jobs[len(jobs)-1].ID + 1
		}
		if err := r.host.Propose(ctx, fsm.CreateJob{ID: id, Spec: spec}); !refused(err, fsm.RefusedChanged) {
			return id, err
		}
	}
}

// makeSpace removes old jobs so that a new one fits, or none if that would not be enough.
func (r *Runner) makeSpace(ctx context.Context, jobs []fsm.Job, items int) error {
	stored, rows := 0, len(jobs)
	for _, j := range jobs {
		stored += int(j.Len())
	}
	fits := func() bool { return stored+items <= fsm.MaxJobItems && rows < fsm.MaxJobs }
	var old []uint32
	for _, j := range jobs {
		if !fits() && (j.State == fsm.JobRemoved || j.State != fsm.JobDraft && j.Pending()+j.Retained()+j.Items[fsm.ItemFailed] == 0) {
			old, stored, rows = append(old, j.ID), stored-int(j.Len()), rows-1
		}
	}
	if !fits() {
		return outcome.Refuse("no space for a job with %d items: unfinished jobs take %d of %d items and %d of %d jobs; submit fewer items, or finish or abort other jobs",
			items, stored, fsm.MaxJobItems, rows, fsm.MaxJobs)
	}
	for _, id := range old {
		if err := r.remove(ctx, id); err != nil {
			return err
		}
	}
	return nil
}

func batchLen(items []fsm.ItemSpec) int {
	size := 0
	for n, it := range items {
		size += len(it.Name) + len(it.Params)
		for _, resource := range it.Resources {
			size += len(resource)
		}
		if n == fsm.JobBatch || n > 0 && size > batchBytes {
			return n
		}
	}
	return len(items)
}

func (r *Runner) remove(ctx context.Context, id uint32) error {
	for {
		if j, ok := r.host.State().Job(id); !ok || j.State == fsm.JobRemoved && j.Len() == 0 {
			return nil
		}
		if err := r.control(ctx, id, fsm.RemoveJob); err != nil {
			if refused(err, fsm.RefusedUnknown) {
				return nil // the leader has finished the removal
			}
			return err
		}
	}
}

func (r *Runner) control(ctx context.Context, id uint32, action fsm.JobAction) error {
	return r.host.Propose(ctx, fsm.ControlJob{Job: id, Action: action})
}

func refused(err error, why fsm.Refusal) bool {
	var r *commit.RefusedError
	return errors.As(err, &r) && r.Refusal == why
}

// Pause starts no further item, and suspends the running ones at their next Task.Continue.
func (r *Runner) Pause(ctx context.Context, id uint32) error { return r.control(ctx, id, fsm.PauseJob) }

// Resume continues a paused job.
func (r *Runner) Resume(ctx context.Context, id uint32) error {
	return r.control(ctx, id, fsm.ResumeJob)
}

// Abort ends a job. Unfinished items that have started, including failed ones, go through Kind.Abort. If such an item
// fails afterwards, call Abort again. A job whose submission was interrupted is removed.
func (r *Runner) Abort(ctx context.Context, id uint32) error {
	if j, _ := r.host.State().Job(id); j.State == fsm.JobDraft {
		return r.remove(ctx, id)
	}
	if err := r.control(ctx, id, fsm.AbortJob); err != nil {
		return err
	}
	return r.Retry(ctx, id)
}

// Retry gives all failed items of a job a new set of attempts.
func (r *Runner) Retry(ctx context.Context, id uint32) error {
	if _, err := r.host.Barrier(ctx); err != nil {
		return err
	}
	v := r.host.State()
	if _, ok := v.Job(id); !ok {
		return outcome.Refuse("there is no job %d", id)
	}
	var err error
	var next uint32
	v.JobItems(fsm.ItemID{Job: id}, func(it fsm.JobItem) bool {
		if it.State == fsm.ItemFailed && it.ID.N >= next {
			err = r.host.Propose(ctx, fsm.ControlJob{Job: id, Action: fsm.RetryItems, From: it.ID.N, Count: fsm.JobBatch})
			next = it.ID.N + fsm.JobBatch
		}
		return err == nil
	})
	return err
}

// RetryItem gives one item a new set of attempts if it has failed.
func (r *Runner) RetryItem(ctx context.Context, id fsm.ItemID) error {
	return r.host.Propose(ctx, fsm.ControlJob{Job: id.Job, Action: fsm.RetryItems, From: id.N, Count: 1})
}

// itemBytes is the fixed cost of an item, in bytes: a move takes about a second apart from copying, at 20 MB/s.
const itemBytes = 20_000_000

// TimeLeft estimates how much more time a job needs, from its progress so far. Pauses are not counted. Each item counts
// with a fixed cost in addition to its size, because a plan can end with thousands of nearly empty ones.
func TimeLeft(j fsm.Job) (left time.Duration, known bool) {
	switch {
	case j.Pending() == 0:
		return 0, true
	case j.Progress == 0 || j.State == fsm.JobAborted:
		return 0, false
	}
	perItem := float64(min(cmp.Or(j.Limits.Rate, itemBytes), itemBytes)) // a second's worth at a lower rate
	waiting, halfOfRunning := float64(j.Items[fsm.ItemWaiting]), float64(j.Items[fsm.ItemRunning])/2
	done := float64(j.Progress) + perItem*(float64(j.Done())+halfOfRunning)
	rest := float64(j.Size-j.Progress) + perItem*(waiting+halfOfRunning)
	ms := max(float64(j.Busy)*rest/done, waiting*float64(j.Limits.Interval))
	if ms > float64(millis(100*365*24*time.Hour)) {
		return 0, false
	}
	return time.Duration(ms) * time.Millisecond, true
}

func millis(d time.Duration) uint64 { return uint64(max(d, 0).Milliseconds()) }

const stalledAfter = time.Hour

// findings reports failed items and stalled jobs, on the leader only so that each appears once.
func (r *Runner) findings() (list []admin.Finding) {
	term, err := r.host.Leading()
	if err != nil {
		return nil
	}
	for j := range r.host.State().Jobs {
		problem := func(verdict, format string, args ...any) {
			list = append(list, admin.Finding{Level: admin.LevelProblem, Kind: "job", Subject: fmt.Sprint(j.ID),
				Detail: j.Title + ": " + fmt.Sprintf(format, args...),
				Diagnosis: admin.Diagnose(verdict, fmt.Sprintf("Job %d has %s", j.ID, verdict),
					admin.Run(fmt.Sprint(r.kinds[j.Kind].Inspect, " ", j.ID)))})
		}
		if failed := j.Items[fsm.ItemFailed]; failed > 0 && j.State != fsm.JobRemoved {
			problem("failed", "%d of %d items have failed", failed, j.Len())
		}
		if j.State == fsm.JobRunning && j.Pending() > 0 && term.LeaseClock() > max(j.Updated, j.NextStart)+millis(stalledAfter) {
			problem("stalled", "no item has run for more than an hour")
		}
	}
	return list
}
