package cluster

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"murder/cluster/backends"
	"murder/cluster/service"
	"murder/cluster/service/jobs"
	"murder/fsm"
)

// A job survives a change of leader, and then the loss of a leader that is also a worker. Its items resume elsewhere at
// the recorded step, and a backup has the tables.
func TestJobSurvivesLeaderLoss(t *testing.T) {
	t.Parallel()
	var mu sync.Mutex
	copied, inProgress := map[string]int{}, map[string]bool{}
	release := make(chan struct{})
	run := func(ctx context.Context, task *jobs.Task) error {
		name := task.Item.Name
		mu.Lock()
		if inProgress[name] {
			t.Errorf("%s runs on two workers", name)
		}
		inProgress[name] = true
		mu.Unlock()
		defer func() {
			mu.Lock()
			defer mu.Unlock()
			inProgress[name] = false
		}()
		if task.Item.Step == "" {
			if err := task.Step("copied", ""); err != nil {
				return err
			}
			mu.Lock()
			copied[name]++
			mu.Unlock()
		}
		select {
		case <-release:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	runners := map[string]*jobs.Runner{}
	r := newRig(t)
	r.configure = func(c *Config) {
		c.Register = func(h *service.Host, _ *backends.Registry) {
			runners[h.ID] = jobs.New(h, jobs.Config{Lease: 3 * time.Second})
			runners[h.ID].Handle("test", jobs.Kind{Run: run})
		}
	}
	r.grow(3, 1)
	ctx := testContext(t)
	spec := fsm.JobSpec{Kind: "test", Limits: fsm.JobLimits{Parallel: 4, Attempts: 100}}
	var items []fsm.ItemSpec
	for i := range 12 {
		items = append(items, fsm.ItemSpec{Name: fmt.Sprint("user.u", i), Size: 10})
	}
	_, err := runners["f1"].Submit(ctx, spec, items)
	wantRefusal(t, "a job from a frontend", err, "on a coordinator")
	id, err := runners["c2"].Submit(ctx, spec, items)
	if err != nil {
		t.Fatal(err)
	}
	f1 := r.nodes["f1"]
	var running []fsm.JobItem
	r.eventually("four items are past their first step", func() bool {
		running = slices.Collect(f1.State().RunningJobItems)
		return len(running) == 4 && !slices.ContainsFunc(running, func(it fsm.JobItem) bool { return it.Step == "" })
	})
	victim := running[0].Worker
	r.eventually("a worker leads", func() bool {
		l := r.waitLeader()
		return l.cfg.NodeID == victim || l.Transfer(ctx, victim) == nil
	})
	r.kill(victim)
	close(release)
	r.eventually("the job is done", func() bool {
		j, _ := f1.State().Job(id)
		return j.Items[fsm.ItemDone] == 12 && j.Progress == 120
	})
	if it, _ := f1.State().JobItem(running[0].ID); it.Worker == victim || it.Attempts < 2 {
		t.Errorf("the lost worker's item: %+v", it)
	}
	mu.Lock()
	for name, n := range copied {
		if n > 1 {
			t.Errorf("%s took its first step %d times", name, n)
		}
	}
	mu.Unlock()

	r.open(r.cfgs[victim])
	r.equalDigests()
	var backup bytes.Buffer
	if err := r.waitLeader().Backup(ctx, &backup); err != nil {
		t.Fatal(err)
	}
	m, err := fsm.ReadSnapshot(&backup)
	if err != nil {
		t.Fatal(err)
	}
	if it, _ := m.View().JobItem(running[0].ID); it.State != fsm.ItemDone || it.Name != running[0].Name {
		t.Errorf("in the backup: %+v", it)
	}
}
