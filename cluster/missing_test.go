package cluster

import (
	"fmt"
	"slices"
	"testing"

	"murder/internal/brake"
	"murder/internal/mbox"
)

// Until cluster version 4 is final, no mark enters the log, where it would stop an older node. The records stay all the same.
func TestBrakeAcrossAnUpgrade(t *testing.T) {
	t.Parallel()
	const users = 1000
	r := newRig(t)
	r.configure = func(c *Config) { c.AutoFinalize, c.hooks.first = "24h", 3 }
	r.grow(1, 1)
	f1 := r.nodes["f1"]
	var writes []mbox.Write
	for i := range users {
		w := activate(fmt.Sprint("user.u", i))
		w.By.ID = "fill"
		writes = append(writes, w)
	}
	write(t, f1, writes...)
	report := brake.Report{Server: "b1", Lacking: slices.Collect(func(yield func(mbox.Entry) bool) { f1.View().Ascend("", yield) })}
	apply := func(want brake.Result, missing int) {
		t.Helper()
		got, err := brake.Apply(testContext(t), f1, report)
		if records, marked := f1.State().Count("b1"); err != nil || got != want || records != users || marked != missing {
			t.Errorf("got %+v, %v, %d records, %d missing; want %+v, %d missing", got, err, records, marked, want, missing)
		}
	}
	apply(brake.Result{Kept: users, Unmarked: users}, 0)
	if _, err := r.waitLeader().Finalize(testContext(t)); err != nil {
		t.Fatal(err)
	}
	if _, err := f1.Barrier(testContext(t)); err != nil {
		t.Fatal(err)
	}
	apply(brake.Result{Kept: users}, users)
	r.equalDigests()
}
