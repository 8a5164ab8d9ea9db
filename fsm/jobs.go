package fsm

import (
	"cmp"
	"math"
	"slices"

	"github.com/tidwall/btree"
)

// A job is long work made of independent items, such as moving the users of a backend. The machine enforces the rules
// that must hold whoever leads: one worker per item, one open item per name, and the job's limits. What an item means
// is opaque here; package cluster/service/jobs schedules and runs them. All times except Job.Created are milliseconds of the
// lease clock.

// Limits of the job tables.
const (
	MaxJobs        = 10_000
	MaxJobItems    = 200_000 // of all jobs together
	MaxJobParallel = 256
	MaxJobText     = 1024 // bytes of any one string
	MaxJobResource = 4    // resources of one item
	// JobBatch is how many items one command changes at most, so that no log entry takes long to apply.
	JobBatch = 1024
)

// JobState is where a job is in its life. The values are stored.
type JobState uint8

// The job states. A job is finished when Job.Pending is zero, in whichever state.
const (
	JobDraft JobState = 1 + iota // items are still being added
	JobRunning
	JobSleeping // outside its time window
	JobPaused   // by an operator
	JobAborted  // items that have started are cleaned up; the others are dropped
	JobRemoved  // being deleted. The newest job's row stays, so that its ID is not reused.
)

// ItemState is where an item is in its life. The values are stored.
type ItemState uint8

// The item states. Waiting, running and failed items are open: they hold their name.
const (
	ItemWaiting ItemState = iota
	ItemRunning
	ItemFailed
	ItemDone
	ItemAborted
	// A retained item is done, and has left something behind that a worker cleans up when it is due. A clean-up never
	// runs at the same time as another item of the same name.
	ItemRetained
	ItemCleaning
	itemStates
)

// JobLimits throttle a job. Zero means no limit, except for Parallel and Attempts.
type JobLimits struct {
	Parallel    uint32 // running items of this kind of job
	PerResource uint32 // running items, of any job, that use one resource
	Attempts    uint32 // failures after which an item is failed
	Delay       uint64 // from the start of the job to its first item
	Interval    uint64 // between the starts of two items
	Rate        uint64 // bytes per second and resource; enforced by the workers
	// Items run from WindowStart to WindowEnd, in minutes after midnight; enforced by the leader. Equal means always.
	WindowStart, WindowEnd uint32
}

// JobSpec is what the submitter says about a job.
type JobSpec struct {
	Kind    string // selects the handler
	Title   string // for operators, such as the command line
	By      string
	Params  string // for the handler
	Created int64  // Unix seconds
	Limits  JobLimits
}

// Job is a row of the job table.
type Job struct {
	ID uint32
	JobSpec
	State     JobState
	Items     [itemStates]uint32 // by ItemState
	Size      uint64             // sum of the items' Size
	Progress  uint64             // sum of the items' Progress
	Busy      uint64             // for how long any item has been running
	NextStart uint64             // no item has its first attempt before this
	Updated   uint64
}

// Len is the number of items.
func (j Job) Len() uint32 {
	return j.Pending() + j.Items[ItemFailed] + j.Done() + j.Items[ItemAborted]
}

// Done is the number of items that have succeeded, whether or not they have been cleaned up.
func (j Job) Done() uint32 { return j.Items[ItemDone] + j.Retained() }

// Retained is the number of done items whose clean-up has not finished.
func (j Job) Retained() uint32 { return j.Items[ItemRetained] + j.Items[ItemCleaning] }

// Pending is the number of items that are waiting or running.
func (j Job) Pending() uint32 { return j.Items[ItemWaiting] + j.Items[ItemRunning] }

// ItemSpec is what the submitter says about an item.
type ItemSpec struct {
	Name      string   // what it works on; unique among the open items of all jobs
	Params    string   // for the handler
	Resources []string // what it puts load on, such as "from:be1"; must not be changed when read from a View
	Size      uint64   // estimated work, in the unit of Progress
}

// ItemReport is what a worker has last said about an item. The next worker resumes from it.
type ItemReport struct {
	Step     string
	Data     string // for the handler
	Progress uint64
	Error    string
	// Exclusive marks a step that no other running item with a common resource may be in at the same time.
	Exclusive bool
	// Pinned marks a step that must be completed. If its worker is lost, that is no failure, and the item is resumed
	// whatever the job's state and limits.
	Pinned bool
}

// ItemID identifies an item. N counts from 0 within the job.
type ItemID struct{ Job, N uint32 }

func (id ItemID) key() uint64 { return uint64(id.Job)<<32 | uint64(id.N) }

// JobItem is a row of the item table.
type JobItem struct {
	ID ItemID
	ItemSpec
	ItemReport
	State    ItemState
	Worker   string // the node that has it, or had it last
	Due      uint64 // with a worker: when the lease expires; otherwise the earliest next attempt, 0 for any time
	Attempts uint32 // how often it was given to a worker
	Failures uint32 // since it was added or an operator retried it
	Version  uint64 // counts changes; the fencing token of UpdateJobItem
}

// The lanes of jobIndexes.queues, in its order.
const (
	laneNone = iota
	laneWaiting
	laneRetained
	lanePinned
	laneLeased
)

func (it *JobItem) lane() int {
	switch {
	case it.State == ItemRunning || it.State == ItemCleaning:
		return laneLeased
	case it.State == ItemRetained:
		return laneRetained
	case it.State != ItemWaiting:
		return laneNone
	case it.Pinned:
		return lanePinned
	}
	return laneWaiting
}

// jobIndexes find items by something other than their ID. They point to the rows and are rebuilt from them.
type jobIndexes struct {
	names *btree.BTreeG[*JobItem] // open items by name
	// queues has the items with work left. Items with the same resources are adjacent, so the scheduler skips all
	// that wait for a busy resource in one seek.
	queues *btree.BTreeG[*JobItem]
}

func newJobIndexes() jobIndexes {
	options := btree.Options{NoLocks: true}
	return jobIndexes{
		names: btree.NewBTreeGOptions(func(a, b *JobItem) bool { return a.Name < b.Name }, options),
		queues: btree.NewBTreeGOptions(func(a, b *JobItem) bool {
			return cmp.Or(compareQueues(a, b), cmp.Compare(a.Due, b.Due), cmp.Compare(a.ID.N, b.ID.N)) < 0
		}, options),
	}
}

func compareQueues(a, b *JobItem) int {
	return cmp.Or(cmp.Compare(a.lane(), b.lane()), cmp.Compare(a.ID.Job, b.ID.Job), slices.Compare(a.Resources, b.Resources))
}

func (x jobIndexes) copy() jobIndexes { return jobIndexes{x.names.Copy(), x.queues.Copy()} }

func (x jobIndexes) add(it *JobItem) {
	if it.State <= ItemFailed {
		x.names.Set(it)
	}
	if it.lane() != laneNone {
		x.queues.Set(it)
	}
}

func (x jobIndexes) remove(it *JobItem) {
	if it.State <= ItemFailed {
		x.names.Delete(it)
	}
	if it.lane() != laneNone {
		x.queues.Delete(it)
	}
}

func (x jobIndexes) named(name string) (*JobItem, bool) {
	return x.names.Get(&JobItem{ItemSpec: ItemSpec{Name: name}})
}

func (x jobIndexes) running(yield func(*JobItem) bool) {
	x.queues.Ascend(&JobItem{State: ItemRunning}, yield)
}

// active walks the running items, the clean-ups and the pinned items that wait for a worker.
func (x jobIndexes) active(yield func(*JobItem) bool) {
	x.queues.Ascend(&JobItem{ItemReport: ItemReport{Pinned: true}}, yield)
}

// mayStart reports whether a waiting or retained item may be given to a worker at a time.
func (x jobIndexes) mayStart(jobs rowReader[uint32, *Job], j Job, it *JobItem, now uint64) bool {
	if it.Due > now {
		return false
	}
	for other := range x.active {
		if other.Name == it.Name && other.ID != it.ID && (other.lane() == laneLeased || !it.Pinned) {
			return false
		}
	}
	switch {
	case it.Pinned:
		return true
	case it.State == ItemRetained:
		if j.State == JobPaused || j.State == JobRemoved {
			return false
		}
	case it.Attempts == 0 && (j.State != JobRunning || j.NextStart > now):
		return false
	case j.State != JobRunning && j.State != JobAborted:
		return false
	}
	var parallel uint32
	var users [MaxJobResource]uint32
	for other := range x.running {
		if its, _ := jobs.Get(other.ID.Job); its.Kind == j.Kind {
			parallel++
		}
		for i, r := range it.Resources {
			if slices.Contains(other.Resources, r) {
				users[i]++
			}
		}
	}
	return parallel < j.Limits.Parallel && (j.Limits.PerResource == 0 || slices.Max(users[:]) < j.Limits.PerResource)
}

// Job returns a job.
func (v *View) Job(id uint32) (Job, bool) { return getRow(v.jobs, id) }

// Jobs walks the jobs, oldest first, including drafts and removed ones.
func (v *View) Jobs(yield func(Job) bool) { eachRow(v.jobs, yield) }

// JobItem returns an item.
func (v *View) JobItem(id ItemID) (JobItem, bool) { return getRow(v.jobItems, id.key()) }

// JobItems walks the items of from.Job, starting at from.N.
func (v *View) JobItems(from ItemID, yield func(JobItem) bool) {
	v.jobItems.Ascend(from.key(), func(_ uint64, it *JobItem) bool { return it.ID.Job == from.Job && yield(*it) })
}

// OpenJobItem returns the waiting, running or failed item with a name.
func (v *View) OpenJobItem(name string) (JobItem, bool) {
	if it, ok := v.jobIndexes.named(name); ok {
		return *it, true
	}
	return JobItem{}, false
}

// RunningJobItems walks the items of all jobs that a worker has, including clean-ups.
func (v *View) RunningJobItems(yield func(JobItem) bool) {
	v.jobIndexes.running(func(it *JobItem) bool { return yield(*it) })
}

// NextJobItem returns the item of a job that should be handled at a time: one that the limits allow to start or, in an
// aborted job, one that has never started and is to be dropped. Pinned items go first and clean-ups last; otherwise
// earlier items go first. The cost depends on the number of distinct resource lists, not on the number of items.
func (v *View) NextJobItem(j Job, now uint64) (JobItem, bool) {
	for _, pivot := range []JobItem{{ItemReport: ItemReport{Pinned: true}}, {}, {State: ItemRetained}} {
		pivot.ID.Job = j.ID
		if next := v.nextInLane(j, pivot, now); next != nil {
			return *next, true
		}
	}
	return JobItem{}, false
}

func (v *View) nextInLane(j Job, pivot JobItem, now uint64) (next *JobItem) {
	for {
		var head *JobItem
		v.jobIndexes.queues.Ascend(&pivot, func(it *JobItem) bool { head = it; return false })
		if head == nil || head.lane() != pivot.lane() || head.ID.Job != j.ID {
			return next
		}
		drop := j.State == JobAborted && head.Attempts == 0
		if (next == nil || head.ID.N < next.ID.N) && (drop || v.jobIndexes.mayStart(v.jobs, j, head, now)) {
			next = head
		}
		// A queue has two heads: the first item that never ran (Due is 0), and the retry that is due first.
		pivot.Resources, pivot.Due = head.Resources, 1
		if head.Due > 0 {
			pivot.Due = math.MaxUint64
		}
	}
}
