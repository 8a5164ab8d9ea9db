package replication

import (
	"testing"
	"time"
)

func TestClosureNeedsContinuousTests(t *testing.T) {
	start := time.Unix(1e9, 0)
	soon, late := start.Add(MaxUnobserved), start.Add(2*MaxUnobserved)
	first := closure{}.after(true, start)

	for name, c := range map[string]struct{ got, want time.Time }{
		"confirmed in time":   {first.after(true, soon).sinceAt(late), start},
		"confirmed too late":  {first.after(true, late).sinceAt(late), late},
		"seen without a test": {first.sinceAt(late), time.Time{}},
		"repaired":            {first.after(false, soon).sinceAt(soon), time.Time{}},
	} {
		if !c.got.Equal(c.want) {
			t.Errorf("%s: got %v, want %v", name, c.got, c.want)
		}
	}
}
