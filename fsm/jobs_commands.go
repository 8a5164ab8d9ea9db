package fsm

import (
	"fmt"
	"slices"
)

// CreateJob adds a draft. ID must be above that of every job so far (RefusedChanged otherwise).
type CreateJob struct {
	ID   uint32
	Spec JobSpec
}

// AddJobItems appends at most JobBatch items to a draft, all or none. A name that is in an open item is refused
// (RefusedDuplicate).
type AddJobItems struct {
	Job   uint32
	Items []ItemSpec
}

// ControlJob changes a job's state, or a range of its items. A job in the wrong state is refused (RefusedChanged).
type ControlJob struct {
	Job    uint32
	Action JobAction
	// From and Count select the items of RetryItems and DropItems. Count is at most JobBatch.
	From, Count uint32
}

// JobAction is what a ControlJob does. The values travel in the log.
type JobAction uint8

// The actions on a job.
const (
	StartJob JobAction = 1 + iota
	PauseJob
	ResumeJob
	SleepJob
	WakeJob
	AbortJob
	RetryItems // failed items wait again
	DropItems  // items of an aborted job that have never started are aborted
	RemoveJob  // deletes JobBatch items of a draft or a finished job, and the job with the last of them
)

// jobTransitions has, for each action, the states that it applies to and the state that it leads to (0 for the same).
var jobTransitions = map[JobAction]struct {
	from []JobState
	to   JobState
}{
	StartJob:   {[]JobState{JobDraft}, JobRunning},
	PauseJob:   {[]JobState{JobRunning, JobSleeping, JobPaused}, JobPaused},
	ResumeJob:  {[]JobState{JobRunning, JobSleeping, JobPaused}, JobRunning},
	SleepJob:   {[]JobState{JobRunning}, JobSleeping},
	WakeJob:    {[]JobState{JobSleeping}, JobRunning},
	AbortJob:   {[]JobState{JobRunning, JobSleeping, JobPaused, JobAborted}, JobAborted},
	RetryItems: {[]JobState{JobRunning, JobSleeping, JobPaused, JobAborted}, 0},
	DropItems:  {[]JobState{JobAborted}, 0},
	RemoveJob:  {[]JobState{JobDraft, JobRunning, JobSleeping, JobPaused, JobAborted, JobRemoved}, JobRemoved},
}

// UpdateJobItem moves one item on. It is refused (RefusedChanged) unless the item's Version is IfVersion, so of two
// workers or leaders only one continues. RefusedFull says that a limit does not allow it now.
type UpdateJobItem struct {
	ID        ItemID
	IfVersion uint64
	Action    ItemAction
	Worker    string     // for AssignItem
	After     uint64     // the length of the lease, or the delay before the next attempt
	Report    ItemReport // for all actions of a worker
}

// ItemAction is what an UpdateJobItem does. The values travel in the log.
type ItemAction uint8

// The actions on an item. The first two are the leader's, the last is an operator's, and the others are the worker's.
const (
	AssignItem   ItemAction = 1 + iota
	ExpireItem              // the lease is over: a failure, and the next attempt may start at once
	RenewItem               // extends the lease
	PostponeItem            // waits again; not a failure
	RetryItem               // a failure: waits again unless the job's Attempts are used up
	FailItem
	FinishItem
	AbortItem
	RetainItem // finishes the item, and schedules its clean-up
	ReopenItem // replaces the report of a failed or waiting item that is not pinned, and gives it new attempts; makes a clean-up due
)

// maxJobDelay bounds what is added to the clock, so that no sum overflows: about 35 years.
const maxJobDelay = 1 << 40

func (s JobState) String() string {
	if names := [...]string{"", "draft", "running", "sleeping", "paused", "aborted", "removed"}; int(s) < len(names) {
		return names[s]
	}
	return "unknown"
}

func (s ItemState) String() string {
	if names := [...]string{"waiting", "running", "failed", "done", "aborted", "retained", "cleaning"}; int(s) < len(names) {
		return names[s]
	}
	return "unknown"
}

func refuseJob(r Refusal, format string, args ...any) Result {
	return Result{Refusal: r, Detail: fmt.Sprintf(format, args...)}
}

func tooLong(texts ...string) bool {
	return slices.ContainsFunc(texts, func(s string) bool { return len(s) > MaxJobText })
}

func (m *Machine) createJob(c CreateJob) Result {
	s := c.Spec
	newest, last, _ := m.jobs.rows.Max()
	switch {
	case c.ID <= newest:
		return refuseJob(RefusedChanged, "the newest job is %d", newest)
	case m.jobs.len() >= MaxJobs:
		return refuseJob(RefusedFull, "there are %d jobs", MaxJobs)
	case tooLong(s.Kind, s.Title, s.By, s.Params):
		return refuseJob(RefusedFull, "a text of the job is longer than %d bytes", MaxJobText)
	case s.Limits.Parallel == 0 || s.Limits.Parallel > MaxJobParallel:
		return refuseJob(RefusedFull, "a job runs 1 to %d items at a time", MaxJobParallel)
	}
	if last != nil && last.State == JobRemoved && last.Len() == 0 {
		m.jobs.delete(newest)
	}
	m.jobs.set(c.ID, Job{ID: c.ID, JobSpec: s, State: JobDraft, Updated: m.clock})
	return Result{}
}

func (m *Machine) addJobItems(c AddJobItems) Result {
	j, ok := m.jobs.get(c.Job)
	switch {
	case !ok:
		return refuseJob(RefusedUnknown, "job %d", c.Job)
	case j.State != JobDraft:
		return refuseJob(RefusedChanged, "job %d is %v", j.ID, j.State)
	case len(c.Items) > JobBatch || m.jobItems.len()+len(c.Items) > MaxJobItems:
		return refuseJob(RefusedFull, "all jobs together have at most %d items, added %d at a time", MaxJobItems, JobBatch)
	}
	names := make(map[string]bool, len(c.Items))
	for _, s := range c.Items {
		if tooLong(s.Name, s.Params) || tooLong(s.Resources...) || len(s.Resources) > MaxJobResource {
			return refuseJob(RefusedFull, "an item has at most %d resources, and texts of at most %d bytes", MaxJobResource, MaxJobText)
		}
		if other, open := m.jobIndexes.named(s.Name); open {
			return refuseJob(RefusedDuplicate, "%q is in job %d", s.Name, other.ID.Job)
		}
		if names[s.Name] {
			return refuseJob(RefusedDuplicate, "%q is listed twice", s.Name)
		}
		if r := m.excludeSwitchover(s); r.Refusal != NotRefused {
			return r
		}
		names[s.Name] = true
	}
	m.touchJob(&j)
	for _, s := range c.Items {
		m.setJobItem(&j, JobItem{ID: ItemID{j.ID, j.Len()}, ItemSpec: s})
	}
	m.jobs.set(j.ID, j)
	return Result{}
}

func (m *Machine) controlJob(c ControlJob) Result {
	j, ok := m.jobs.get(c.Job)
	t := jobTransitions[c.Action]
	switch {
	case !ok:
		return refuseJob(RefusedUnknown, "job %d", c.Job)
	case !slices.Contains(t.from, j.State):
		return refuseJob(RefusedChanged, "job %d is %v", j.ID, j.State)
	case c.Action == RemoveJob && j.State != JobDraft && j.State != JobRemoved && j.Pending()+j.Items[ItemCleaning] > 0:
		return refuseJob(RefusedChanged, "job %d is not finished", j.ID)
	}
	m.touchJob(&j)
	if t.to != 0 {
		j.State = t.to
	}
	switch c.Action {
	case StartJob:
		j.NextStart = m.clock + min(j.Limits.Delay, maxJobDelay)
	case RetryItems, DropItems:
		for i := range min(c.Count, JobBatch) {
			it, ok := m.jobItems.get(ItemID{j.ID, c.From + i}.key())
			switch {
			case ok && c.Action == RetryItems && it.State == ItemFailed:
				it.State, it.Failures, it.Due = ItemWaiting, 0, max(m.clock, 1)
			case ok && c.Action == DropItems && it.State == ItemWaiting && it.Attempts == 0:
				it.State = ItemAborted
			default:
				continue
			}
			m.setJobItem(&j, it)
		}
	case RemoveJob:
		for range min(j.Len(), JobBatch) {
			it, _ := m.jobItems.delete(ItemID{j.ID, j.Len() - 1}.key())
			m.forgetJobItem(&j, &it)
		}
		if newest, _, _ := m.jobs.rows.Max(); j.Len() == 0 && j.ID != newest {
			m.jobs.delete(j.ID)
			return Result{}
		}
	}
	m.jobs.set(j.ID, j)
	return Result{}
}

func (m *Machine) updateJobItem(c UpdateJobItem) Result {
	it, ok := m.jobItems.get(c.ID.key())
	j, _ := m.jobs.get(c.ID.Job)
	applies := it.lane() == laneLeased
	switch c.Action {
	case AssignItem:
		applies = it.State == ItemWaiting || it.State == ItemRetained
	case ReopenItem:
		applies = (it.State == ItemFailed || it.lane() == laneWaiting) && j.State != JobDraft && j.State != JobRemoved ||
			it.State == ItemRetained && m.clusterVersion >= Version8
	}
	switch {
	case !ok:
		return refuseJob(RefusedUnknown, "item %d of job %d", c.ID.N, c.ID.Job)
	case it.Version != c.IfVersion || !applies || c.Action == ExpireItem && it.Due > m.clock:
		return refuseJob(RefusedChanged, "item %d of job %d is %v", c.ID.N, c.ID.Job, it.State)
	case tooLong(c.Worker, c.Report.Step, c.Report.Data, c.Report.Error):
		return refuseJob(RefusedFull, "a text of the item is longer than %d bytes", MaxJobText)
	case c.Action == AssignItem && !m.jobIndexes.mayStart(&m.jobs.rows, j, &it, m.clock):
		return refuseJob(RefusedFull, "the limits of job %d", j.ID)
	case c.Action == RenewItem && c.Report.Exclusive && !it.Exclusive && m.excluded(it):
		return refuseJob(RefusedFull, "another item is in an exclusive step")
	}
	m.touchJob(&j)
	if c.Action != AssignItem && c.Action != ExpireItem {
		it.ItemReport = c.Report
	}
	it.Due = max(m.clock+min(c.After, maxJobDelay), 1) // 0 is for items that never ran
	cleanup := it.State >= ItemRetained
	switch c.Action {
	case AssignItem:
		if it.Attempts == 0 {
			j.NextStart = m.clock + min(j.Limits.Interval, maxJobDelay)
		}
		it.State, it.Worker = ItemRunning, c.Worker
		it.Attempts++
	case PostponeItem:
		it.State = ItemWaiting
	case ExpireItem, RetryItem, FailItem:
		if c.Action == ExpireItem {
			it.Error = "the worker stopped renewing its lease"
		}
		it.State = ItemWaiting
		if c.Action == ExpireItem && it.Pinned {
			break
		}
		if it.Failures++; c.Action == FailItem || it.Failures >= j.Limits.Attempts {
			it.State = ItemFailed
		}
	case FinishItem:
		it.State, it.Progress = ItemDone, it.Size
	case AbortItem:
		it.State = ItemAborted
	case RetainItem:
		it.State, it.Progress, it.Failures = ItemRetained, it.Size, 0
	case ReopenItem:
		if it.State, it.Failures = ItemWaiting, 0; it.Attempts == 0 {
			it.Due = 0
		}
	}
	if cleanup {
		it.State, it.Progress = afterCleanup(it.State), it.Size
	}
	it.Exclusive = it.Exclusive && it.State == ItemRunning
	it.Pinned = it.Pinned && it.State <= ItemRunning
	it.Progress = min(it.Progress, it.Size)
	m.setJobItem(&j, it)
	m.jobs.set(j.ID, j)
	return Result{}
}

// afterCleanup translates the state that an action leads to for an item that is already done. A clean-up that is
// given up leaves only its error.
func afterCleanup(s ItemState) ItemState {
	switch s {
	case ItemRunning, ItemCleaning:
		return ItemCleaning
	case ItemWaiting, ItemRetained:
		return ItemRetained
	}
	return ItemDone
}

// excluded reports whether an item shares a resource with one that is in an exclusive step.
func (m *Machine) excluded(it JobItem) bool {
	for other := range m.jobIndexes.running {
		if other.Exclusive && slices.ContainsFunc(it.Resources, func(r string) bool { return slices.Contains(other.Resources, r) }) {
			return true
		}
	}
	return false
}

// touchJob accounts for the time since the job's last change. Call it before changing items.
func (m *Machine) touchJob(j *Job) {
	if j.Items[ItemRunning] > 0 {
		j.Busy += m.clock - j.Updated
	}
	j.Updated = m.clock
}

// setJobItem stores an item and updates the totals in j, which the caller stores.
func (m *Machine) setJobItem(j *Job, it JobItem) {
	if old, ok := m.jobItems.rows.Get(it.ID.key()); ok {
		m.forgetJobItem(j, old)
	}
	it.Version++
	j.Items[it.State]++
	j.Size, j.Progress = j.Size+it.Size, j.Progress+it.Progress
	m.indexJobItem(it)
}

func (m *Machine) indexJobItem(it JobItem) {
	m.jobItems.set(it.ID.key(), it)
	row, _ := m.jobItems.rows.Get(it.ID.key())
	m.jobIndexes.add(row)
}

func (m *Machine) forgetJobItem(j *Job, it *JobItem) {
	j.Items[it.State]--
	j.Size, j.Progress = j.Size-it.Size, j.Progress-it.Progress
	m.jobIndexes.remove(it)
}
