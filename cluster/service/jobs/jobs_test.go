package jobs

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"murder/cluster/consensus/commit"
	"murder/cluster/consensus/lead"
	"murder/cluster/peer/identity"
	"murder/cluster/service"
	"murder/fsm"
	"murder/internal/sleep"
)

// soloCluster is a coordinator that applies commands to a real state machine without Raft, on synctest's clock.
type soloCluster struct {
	*Runner
	t       *testing.T
	offline atomic.Bool // proposals hang, as they do without a quorum

	mu      sync.Mutex
	machine *fsm.Machine
	changed chan struct{}
}

func withCluster(t *testing.T, kind Kind, test func(*testing.T, *soloCluster)) {
	synctest.Test(t, func(t *testing.T) {
		c := &soloCluster{t: t, machine: fsm.New(), changed: make(chan struct{})}
		term := (&lead.Term{Host: lead.Host{ID: "c1"}}).Since(time.Now())
		h := &service.Host{
			ID: "c1", Role: identity.Coordinator, Log: slog.New(slog.DiscardHandler), Now: func() time.Time { return time.Now().UTC() },
			Leading: func() (*lead.Term, error) { return term, nil },
			Barrier: func(context.Context) (uint64, error) { return 0, nil },
			State: func() *fsm.View {
				c.mu.Lock()
				defer c.mu.Unlock()
				return c.machine.View()
			},
			Changed: func() <-chan struct{} {
				c.mu.Lock()
				defer c.mu.Unlock()
				return c.changed
			},
			Propose: func(ctx context.Context, cmd fsm.Command) error {
				for c.offline.Load() {
					if err := sleep.OrError(ctx, time.Second); err != nil {
						return err
					}
				}
				c.mu.Lock()
				defer c.mu.Unlock()
				applied, err := c.machine.Apply(c.machine.Index()+1, fsm.AppendBatch(nil, term.LeaseClock(), []fsm.Envelope{{Command: cmd}}))
				if err != nil {
					return err
				}
				close(c.changed)
				c.changed = make(chan struct{})
				return commit.Refused(applied.Results[0])
			},
		}
		c.Runner = New(h, Config{})
		c.Handle("test", kind)
		c.must(h.Propose(t.Context(), fsm.SetClusterVersion{Version: fsm.VersionServing}))
		go c.schedule(t.Context(), term)
		go c.work(t.Context())
		test(t, c)
	})
}

func (c *soloCluster) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

func specs(names ...string) (items []fsm.ItemSpec) {
	for _, name := range names {
		items = append(items, fsm.ItemSpec{Name: name, Resources: []string{"be1"}, Size: 1000})
	}
	return items
}

func (c *soloCluster) submit(limits fsm.JobLimits, names ...string) uint32 {
	c.t.Helper()
	id, err := c.Submit(c.t.Context(), fsm.JobSpec{Kind: "test", Title: "a test", Limits: limits}, specs(names...))
	c.must(err)
	return id
}

// after lets time pass and compares the items of a job with "state/attempts ...".
func (c *soloCluster) after(d time.Duration, id uint32, want string) {
	c.t.Helper()
	c.must(sleep.OrError(c.t.Context(), d))
	synctest.Wait()
	var got []string
	c.host.State().JobItems(fsm.ItemID{Job: id}, func(it fsm.JobItem) bool {
		got = append(got, fmt.Sprintf("%v/%d", it.State, it.Attempts))
		return true
	})
	if strings.Join(got, " ") != want {
		c.t.Fatalf("items are %v, want %s", got, want)
	}
}

// transfer moves 1000 bytes in ten parts.
func transfer(_ context.Context, t *Task) error {
	for done := t.Item.Progress; done < 1000; done += 100 {
		if err := t.Throttle(100); err != nil {
			return err
		}
		t.SetProgress(done + 100)
	}
	return nil
}

func TestRetries(t *testing.T) {
	var fixed atomic.Bool
	kind := Kind{Inspect: "murderctl show", Run: func(_ context.Context, t *Task) error {
		err := errors.New(strings.Repeat("é", fsm.MaxJobText))
		switch {
		case fixed.Load():
			return nil
		case t.Item.Name == "permanent":
			return fmt.Errorf("wrapped: %w", Permanent(err))
		case t.Item.Name == "postponed":
			return Postpone(50*time.Second, err)
		}
		return err
	}}
	withCluster(t, kind, func(t *testing.T, c *soloCluster) {
		id := c.submit(fsm.JobLimits{}, "retried", "permanent", "postponed")
		c.after(45*time.Second, id, "waiting/1 failed/1 waiting/1")
		c.after(130*time.Second, id, "waiting/2 failed/1 waiting/4")
		c.after(10*time.Second, id, "failed/3 failed/1 waiting/4") // after one minute and two more
		if f := c.findings(); len(f) != 1 || f[0].Detail != "a test: 2 of 3 items have failed" || f[0].Next != "murderctl show 1" {
			t.Errorf("findings: %+v", f)
		}
		fixed.Store(true)
		c.must(c.RetryItem(t.Context(), fsm.ItemID{Job: id, N: 1}))
		c.after(time.Minute, id, "failed/3 done/2 done/5")
		c.must(c.Retry(t.Context(), id))
		c.after(time.Second, id, "done/4 done/2 done/5")
	})
}

func TestRateIsShared(t *testing.T) {
	withCluster(t, Kind{Run: transfer}, func(t *testing.T, c *soloCluster) {
		id := c.submit(fsm.JobLimits{Rate: 10, PerResource: 2}, "a", "b", "c", "d") // 4000 bytes: 400 s
		c.after(190*time.Second, id, "running/1 running/1 waiting/0 waiting/0")
		c.after(115*time.Second, id, "done/1 done/1 running/1 running/1")
		j, _ := c.host.State().Job(id)
		if left, known := TimeLeft(j); !known || left < 90*time.Second || left > 110*time.Second {
			t.Errorf("time left: %v, %v", left, known)
		}
		c.after(100*time.Second, id, "done/1 done/1 done/1 done/1")
	})
}

func TestPauseAndAbort(t *testing.T) {
	var cleaned atomic.Int32
	kind := Kind{Run: transfer, Abort: func(_ context.Context, t *Task) error {
		cleaned.Add(1)
		return t.Continue()
	}}
	withCluster(t, kind, func(t *testing.T, c *soloCluster) {
		id := c.submit(fsm.JobLimits{Rate: 10, Parallel: 1}, "a", "b", "c")
		c.after(55*time.Second, id, "running/1 waiting/0 waiting/0")
		c.must(c.Pause(t.Context(), id))
		c.after(10*time.Minute, id, "waiting/1 waiting/0 waiting/0")
		c.must(c.Resume(t.Context(), id))
		c.after(55*time.Second, id, "done/2 running/1 waiting/0") // it has resumed, not restarted
		c.must(c.Abort(t.Context(), id))
		c.after(15*time.Second, id, "done/2 aborted/2 aborted/0")
		if n := cleaned.Load(); n != 1 {
			t.Errorf("%d items were cleaned up, want the one that had started", n)
		}
	})
}

func TestWindow(t *testing.T) {
	withCluster(t, Kind{Run: transfer}, func(t *testing.T, c *soloCluster) { // synctest starts at midnight
		id := c.submit(fsm.JobLimits{Rate: 10, Parallel: 1, WindowStart: 10, WindowEnd: 2}, "a", "b")
		c.after(9*time.Minute, id, "done/1 waiting/1")
		c.after(3*time.Minute, id, "done/1 done/2")
	})
	for minute, want := range map[int]bool{59: false, 60: true, 119: true, 120: false} {
		if got := inWindow(fsm.JobLimits{WindowStart: 60, WindowEnd: 120}, time.Date(2026, 1, 1, 0, minute, 0, 0, time.UTC)); got != want {
			t.Errorf("minute %d: %v", minute, got)
		}
	}
}

func TestExclusiveStep(t *testing.T) {
	kind := Kind{Run: func(ctx context.Context, t *Task) error {
		return errors.Join(t.ExclusiveStep("switching", ""), sleep.OrError(ctx, time.Minute))
	}}
	withCluster(t, kind, func(t *testing.T, c *soloCluster) {
		id := c.submit(fsm.JobLimits{Interval: 1000}, "a", "b")
		c.after(115*time.Second, id, "done/1 running/1")
		c.after(10*time.Second, id, "done/1 done/1")
	})
}

// A worker that cannot renew its lease stops before the lease is over, and the item resumes at its last step.
func TestWorkerStopsWithoutLease(t *testing.T) {
	var running atomic.Bool
	kind := Kind{Run: func(ctx context.Context, t *Task) error {
		if t.Item.Step == "copying" && t.Item.Data == "round 2" {
			return nil
		}
		running.Store(true)
		defer running.Store(false)
		return errors.Join(t.Step("copying", "round 2"), sleep.OrError(ctx, time.Hour))
	}}
	withCluster(t, kind, func(t *testing.T, c *soloCluster) {
		id := c.submit(fsm.JobLimits{}, "a")
		c.after(time.Minute, id, "running/1")
		c.offline.Store(true)
		c.after(10*time.Second, id, "running/1")
		if running.Load() {
			t.Error("the handler outlives its lease")
		}
		c.offline.Store(false)
		c.must(sleep.OrError(t.Context(), 5*time.Second))
		if j, _ := c.host.State().Job(id); j.Items[fsm.ItemDone] != 1 {
			t.Errorf("not resumed: %+v", j)
		}
	})
}

func TestSubmit(t *testing.T) {
	withCluster(t, Kind{Run: transfer}, func(t *testing.T, c *soloCluster) {
		first := c.submit(fsm.JobLimits{Delay: 60_000}, "taken")
		var names []string
		for i := range 2 * fsm.JobBatch {
			names = append(names, fmt.Sprint("u", i))
		}
		spec := fsm.JobSpec{Kind: "test"}
		if _, err := c.Submit(t.Context(), spec, specs(append(names, "taken")...)); err == nil || !strings.Contains(err.Error(), `"taken" is in job 1`) {
			t.Errorf("a name in two jobs: %v", err)
		}
		if it, open := c.host.State().OpenJobItem("u0"); open {
			t.Errorf("a refused job has left %+v", it)
		}
		jobs := func() []fsm.Job {
			j, _ := c.host.State().Job(first)
			return []fsm.Job{j}
		}
		if err := c.makeSpace(t.Context(), jobs(), fsm.MaxJobItems); err == nil || !strings.Contains(err.Error(), "no space") {
			t.Errorf("with an unfinished job in the way: %v", err)
		}
		c.after(61*time.Second, first, "done/1")
		c.must(c.makeSpace(t.Context(), jobs(), fsm.MaxJobItems-1))
		c.after(0, first, "done/1")
		c.must(c.makeSpace(t.Context(), jobs(), fsm.MaxJobItems))
		c.after(0, first, "")

		c.must(c.host.Propose(t.Context(), fsm.CreateJob{ID: 9, Spec: fsm.JobSpec{Limits: fsm.JobLimits{Parallel: 1}}}))
		c.must(c.host.Propose(t.Context(), fsm.AddJobItems{Job: 9, Items: specs("abandoned")}))
		c.after(keepDrafts-time.Second, 9, "waiting/0")
		c.after(2*time.Second, 9, "")
	})
}

func TestAbortFreesTheNamesOfADraft(t *testing.T) {
	withCluster(t, Kind{Run: transfer}, func(t *testing.T, c *soloCluster) {
		draft, err := c.create(t.Context(), fsm.JobSpec{Kind: "test", Limits: fsm.JobLimits{Parallel: 1, Attempts: 1}}, 1)
		c.must(err)
		c.must(c.host.Propose(t.Context(), fsm.AddJobItems{Job: draft, Items: specs("a")}))

		c.must(c.Abort(t.Context(), draft))
		c.after(time.Minute, c.submit(fsm.JobLimits{}, "a"), "done/1")
	})
}
