package fsm

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
)

func newJobRig(t testing.TB) *rig {
	r := newRig(t)
	r.refused(CreateJob{1, JobSpec{Limits: JobLimits{Parallel: 1}}}, RefusedNotYet)
	r.refused(SetClusterVersion{4}, NotRefused)
	return r
}

// startJob starts a job with an item for each "name resource...".
func (r *rig) startJob(id uint32, limits JobLimits, items ...string) {
	r.t.Helper()
	r.refused(CreateJob{id, JobSpec{Kind: "k", Limits: limits}}, NotRefused)
	for _, it := range items {
		words := strings.Fields(it)
		r.refused(AddJobItems{id, []ItemSpec{{Name: words[0], Resources: words[1:], Size: 100}}}, NotRefused)
	}
	r.refused(ControlJob{Job: id, Action: StartJob}, NotRefused)
}

// act sends an action for the current version of an item of job 1.
func (r *rig) act(n uint32, action ItemAction, report ItemReport, want Refusal) JobItem {
	r.t.Helper()
	it, _ := r.m.View().JobItem(ItemID{1, n})
	r.refused(UpdateJobItem{ID: it.ID, IfVersion: it.Version, Action: action, Worker: "c2", After: 1000, Report: report}, want)
	it, _ = r.m.View().JobItem(it.ID)
	return it
}

func TestJobLeases(t *testing.T) {
	r := newJobRig(t)
	r.startJob(1, JobLimits{Parallel: 1, Attempts: 2}, "jane")
	r.act(0, AssignItem, ItemReport{}, NotRefused)
	r.pass(999)
	held := r.act(0, RenewItem, ItemReport{Step: "copying", Progress: 40}, NotRefused)
	r.pass(999)
	r.act(0, ExpireItem, ItemReport{}, RefusedChanged)
	r.pass(1)
	if it := r.act(0, ExpireItem, ItemReport{}, NotRefused); it.State != ItemWaiting || it.Step != "copying" {
		t.Errorf("after the lease: %+v", it)
	}
	r.act(0, AssignItem, ItemReport{}, RefusedFull) // the retry is not due
	r.pass(1000)
	r.act(0, AssignItem, ItemReport{}, NotRefused)
	r.refused(UpdateJobItem{ID: held.ID, IfVersion: held.Version, Action: FinishItem}, RefusedChanged)
	if it := r.act(0, RetryItem, ItemReport{Progress: 50}, NotRefused); it.State != ItemFailed {
		t.Errorf("after two failures: %+v", it)
	}
	if j, _ := r.m.View().Job(1); j.Progress != 50 || j.Size != 100 || j.Busy != 1999 {
		t.Errorf("totals: %+v", j)
	}

	r.refused(CreateJob{2, JobSpec{Limits: JobLimits{Parallel: 1}}}, NotRefused)
	jane := AddJobItems{2, []ItemSpec{{Name: "jane"}}}
	r.refused(jane, RefusedDuplicate) // a failed item keeps its name
	r.refused(ControlJob{Job: 1, Action: RetryItems, Count: 1}, NotRefused)
	r.act(0, AssignItem, ItemReport{}, NotRefused)
	r.refused(ControlJob{Job: 1, Action: RemoveJob}, RefusedChanged)
	r.act(0, FinishItem, ItemReport{}, NotRefused)
	r.refused(jane, NotRefused)
	r.refused(ControlJob{Job: 2, Action: RemoveJob}, NotRefused)
	r.refused(CreateJob{2, JobSpec{Limits: JobLimits{Parallel: 1}}}, RefusedChanged) // IDs are not reused
}

func TestJobPacing(t *testing.T) {
	r := newJobRig(t)
	r.startJob(1, JobLimits{Parallel: 8, Attempts: 1, Delay: 500, Interval: 100}, "a x", "b x")
	for n, wait := range []uint64{500, 100} {
		r.pass(wait - 1)
		r.act(uint32(n), AssignItem, ItemReport{}, RefusedFull)
		r.pass(1)
		r.act(uint32(n), AssignItem, ItemReport{}, NotRefused)
	}
	r.act(0, RenewItem, ItemReport{Exclusive: true}, NotRefused)
	r.act(1, RenewItem, ItemReport{Exclusive: true}, RefusedFull)
	r.act(0, FinishItem, ItemReport{Exclusive: true}, NotRefused)
	r.act(1, RenewItem, ItemReport{Exclusive: true}, NotRefused)
}

// The table holds MaxJobItems, through a snapshot, and the scheduler finds the one item that may start behind them.
func TestJobCapacity(t *testing.T) {
	t.Parallel()
	r := newJobRig(t)
	r.refused(CreateJob{1, JobSpec{Limits: JobLimits{Parallel: 8, PerResource: 1}}}, NotRefused)
	items, busy := make([]ItemSpec, MaxJobItems), []string{"from:be1"}
	for i := range items {
		items[i] = ItemSpec{Name: fmt.Sprintf("user.u%06d", i), Resources: busy}
	}
	items[MaxJobItems-1].Resources = []string{"from:be2"}
	for batch := range slices.Chunk(items, JobBatch) {
		r.refused(AddJobItems{1, batch}, NotRefused)
	}
	r.refused(AddJobItems{1, []ItemSpec{{Name: "one more"}}}, RefusedFull)
	r.refused(ControlJob{Job: 1, Action: StartJob}, NotRefused)
	r.act(0, AssignItem, ItemReport{}, NotRefused)
	m, err := ReadSnapshot(pipe(r.m.Snapshot()))
	if err != nil {
		t.Fatal(err)
	}
	j, _ := m.View().Job(1)
	if it, ok := m.View().NextJobItem(j, 0); !ok || it.ID.N != MaxJobItems-1 || j.Len() != MaxJobItems || m.Digest() != r.m.Digest() {
		t.Errorf("next item %+v of job %+v", it, j)
	}
}

// Random commands, valid or not: the invariants hold after each, and a replica that is restored from snapshots agrees.
func TestJobsAtRandom(t *testing.T) {
	seen := make(map[ItemState]bool)
	for seed := range uint64(12) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			random := rand.New(rand.NewPCG(seed, 0))
			r := newJobRig(t)
			other := restored(t, r.m)
			pins := seed%2 == 1 // pinned items may exceed the limits
			for step := range 1000 {
				r.pass(random.Uint64N(40))
				before := r.m.View()
				c := randomJobCommand(random, before, r.clock, pins)
				got := r.do(c)
				again, err := other.Apply(r.index, r.log[len(r.log)-1])
				if err != nil || again.Results[0] != got || other.Digest() != r.m.Digest() {
					t.Fatalf("%+v: %+v here, %+v, %v on the restored replica", c, got, again.Results, err)
				}
				if u, ok := c.(UpdateJobItem); ok {
					old, _ := before.JobItem(u.ID)
					now, _ := r.m.View().JobItem(u.ID)
					if applied := got.Refusal == NotRefused; applied != (now.Version != old.Version) || applied && (u.IfVersion != old.Version || old.State == ItemDone || old.State == ItemAborted) {
						t.Fatalf("%+v (%v) changed %+v to %+v", u, got.Refusal, old, now)
					}
					seen[now.State] = true
				}
				checkJobs(t, other.View(), pins)
				if step%250 == 249 {
					other = restored(t, r.m)
				}
			}
		})
	}
	if len(seen) != int(itemStates) {
		t.Errorf("only these item states were reached: %v", seen)
	}
}

var randomJobLimits = JobLimits{Parallel: 3, PerResource: 2, Attempts: 2, Interval: 20}

func randomJobCommand(random *rand.Rand, v *View, now uint64, pins bool) Command {
	jobs := append([]Job{{}}, slices.Collect(v.Jobs)...)
	newest := jobs[len(jobs)-1]
	j := jobs[max(0, len(jobs)-1-random.IntN(3))]
	switch n := random.IntN(100); {
	case n < 2 || newest.ID == 0:
		return CreateJob{newest.ID + random.Uint32N(2), JobSpec{Kind: "k", Limits: randomJobLimits}}
	case j.State == JobDraft && n > 30, n < 5:
		c := AddJobItems{Job: j.ID}
		for range 1 + random.IntN(3) {
			c.Items = append(c.Items, ItemSpec{Name: fmt.Sprint("u", random.IntN(100)), Size: random.Uint64N(100),
				Resources: []string{fmt.Sprint("from", random.IntN(2)), fmt.Sprint("to", random.IntN(2))}[:random.IntN(3)]})
		}
		return c
	case j.State == JobDraft && n > 10:
		return ControlJob{Job: j.ID, Action: StartJob}
	case n < 20:
		return ControlJob{j.ID, JobAction(1 + random.IntN(int(RemoveJob))), random.Uint32N(3), random.Uint32N(9)}
	}
	it, _ := v.JobItem(ItemID{j.ID, random.Uint32N(j.Len() + 1)})
	action := ItemAction(1 + random.IntN(int(ReopenItem)))
	if next, ok := v.NextJobItem(j, now); ok && random.IntN(2) == 0 {
		it, action = next, AssignItem
	} else if running := slices.Collect(v.RunningJobItems); len(running) > 0 && random.IntN(2) == 0 {
		it = running[random.IntN(len(running))]
		if random.IntN(2) == 0 {
			action = RenewItem
		}
	}
	return UpdateJobItem{ID: it.ID, IfVersion: it.Version - uint64(random.IntN(8)/7), Action: action, Worker: "c2", After: random.Uint64N(100),
		Report: ItemReport{Step: "s", Progress: random.Uint64N(120), Exclusive: random.IntN(2) == 0, Pinned: pins && random.IntN(4) == 0}}
}

// checkJobs compares the totals, the indexes and the limits with a scan of all items.
func checkJobs(t *testing.T, v *View, pins bool) {
	t.Helper()
	var items, open, running int
	leased := make(map[string]bool)
	users, exclusive := make(map[string]uint32), make(map[string]bool)
	for j := range v.Jobs {
		var sum Job
		startable := false
		v.JobItems(ItemID{Job: j.ID}, func(it JobItem) bool {
			if it.ID.N != sum.Len() || it.Progress > it.Size {
				t.Fatalf("item %d is %+v", sum.Len(), it)
			}
			items++
			sum.Items[it.State]++
			sum.Size, sum.Progress = sum.Size+it.Size, sum.Progress+it.Progress
			if it.State <= ItemFailed {
				open++
				if named, _ := v.OpenJobItem(it.Name); named.ID != it.ID || named.Version != it.Version {
					t.Fatalf("the name of %+v leads to %+v", it, named)
				}
			}
			if it.State == ItemWaiting || it.State == ItemRetained {
				startable = startable || j.State == JobAborted && it.Attempts == 0 || v.jobIndexes.mayStart(v.jobs, j, &it, v.Clock())
			}
			if it.State == ItemRunning || it.State == ItemCleaning {
				if leased[it.Name] {
					t.Fatalf("two workers have %s", it.Name)
				}
				leased[it.Name] = true
				running++
				for _, r := range it.Resources {
					if users[r]++; !pins && users[r] > randomJobLimits.PerResource || it.Exclusive && exclusive[r] {
						t.Fatalf("too many items use %s", r)
					}
					exclusive[r] = exclusive[r] || it.Exclusive
				}
			}
			return true
		})
		if sum.Items != j.Items || sum.Size != j.Size || sum.Progress != j.Progress {
			t.Fatalf("job %+v has the totals %+v", j, sum)
		}
		if _, found := v.NextJobItem(j, v.Clock()); found != startable {
			t.Fatalf("job %+v: an item may start: %v; one was found: %v", j, startable, found)
		}
	}
	if items != v.jobItems.Len() || open != v.jobIndexes.names.Len() || running != len(slices.Collect(v.RunningJobItems)) || !pins && running > int(randomJobLimits.Parallel) {
		t.Fatalf("%d items, %d open, %d running: the indexes or the limit disagree", items, open, running)
	}
}
