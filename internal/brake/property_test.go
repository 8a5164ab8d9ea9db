package brake_test

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"testing"

	"murder/fsm"
	"murder/internal/brake"
	"murder/internal/mbox"
)

// Whatever a backend reports, in any number of reports: no inbox goes, no report removes more than the limit, every
// reported record is gone or missing, and a snapshot has the same marks.
func TestRandomReports(t *testing.T) {
	const users, perUser = 8, 10
	var names []string
	for u := range users {
		names = append(names, fmt.Sprint("user.u", u))
		for f := range perUser {
			names = append(names, fmt.Sprintf("user.u%d.f%d", u, f))
		}
	}
	for seed := range uint64(30) {
		random, d := rand.New(rand.NewPCG(seed, 0)), newDirectory(t, 4, names...)
		for range 4 {
			report, share := brake.Report{Server: "a"}, random.Float64()/3
			d.View().Ascend("", func(e mbox.Entry) bool {
				if random.Float64() < share {
					report.Lacking = append(report.Lacking, e)
				}
				return true
			})
			result, err := brake.Apply(t.Context(), d, report)
			if err != nil || result.Removed > brake.Limit(len(names)) || result.Removed+result.Kept != len(report.Lacking) {
				t.Fatalf("seed %d: %+v of %d, %v", seed, result, len(report.Lacking), err)
			}
			for _, lacking := range report.Lacking {
				root, _ := brake.Root(d.View(), lacking)
				if e, exists := d.View().Get(lacking.Name); exists != e.Missing || !exists && (root.Name == "" || root.Missing) {
					t.Fatalf("seed %d: %s is %+v, its inbox %+v", seed, lacking.Name, e, root)
				}
			}
		}
		var file bytes.Buffer
		if _, err := d.m.Snapshot().WriteTo(&file); err != nil {
			t.Fatal(err)
		}
		back, err := fsm.ReadSnapshot(&file)
		if err != nil || back.View().Server("a") != d.m.View().Server("a") {
			t.Fatalf("seed %d: the snapshot differs: %v", seed, err)
		}
	}
}
