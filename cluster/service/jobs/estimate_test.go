package jobs

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"murder/fsm"
	"murder/internal/sleep"
)

// The estimate is compared with the time that the job then takes.
func TestTimeLeft(t *testing.T) {
	const rate = 20_000_000
	large, small := slices.Repeat([]uint64{60 * rate}, 4), slices.Repeat([]uint64{50_000}, 300)
	kind := Kind{Run: func(ctx context.Context, t *Task) error {
		for done := uint64(0); done < t.Item.Size; t.SetProgress(done) {
			part := min(t.Item.Size-done, rate)
			if err := t.Throttle(int(part)); err != nil {
				return err
			}
			done += part
		}
		if err := t.ExclusiveStep("switching", ""); err != nil {
			return err
		}
		return sleep.OrError(ctx, time.Second)
	}}
	for name, test := range map[string]struct {
		sizes    []uint64
		interval time.Duration
	}{
		"large items first": {sizes: slices.Concat(large, small)},
		"small items first": {sizes: slices.Concat(small, large)},
		"only small items":  {sizes: small},
		"an hourly limit":   {sizes: small[:30], interval: 20 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			withCluster(t, kind, func(t *testing.T, c *soloCluster) {
				var items []fsm.ItemSpec
				for i, size := range test.sizes {
					items = append(items, fsm.ItemSpec{Name: fmt.Sprint(i), Resources: []string{"be1"}, Size: size})
				}
				id, err := c.Submit(t.Context(), fsm.JobSpec{Kind: "test", Limits: fsm.JobLimits{Rate: rate, PerResource: 2, Interval: millis(test.interval)}}, items)
				c.must(err)
				const step = 10 * time.Second
				var estimates []time.Duration
				for pending := true; pending; {
					c.must(sleep.OrError(t.Context(), step))
					j, _ := c.host.State().Job(id)
					left, _ := TimeLeft(j)
					estimates, pending = append(estimates, left), j.Pending() > 0
				}
				for i, left := range estimates {
					if took := time.Duration(len(estimates)-1-i) * step; (left - took).Abs() > took/4+2*step {
						t.Fatalf("after %v the estimate was %v, and the rest took %v", time.Duration(i+1)*step, left, took)
					}
				}
			})
		})
	}
}
