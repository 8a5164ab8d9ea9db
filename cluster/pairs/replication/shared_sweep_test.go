package replication

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"murder/cluster/pairs/diff"
	"murder/internal/mbox"
)

func TestSweepRereadsWhatCompleteFoundUnequal(t *testing.T) {
	now, at5, at6 := time.Now(), position("a", 5, 5, 1), position("a", 6, 6, 1)
	backend := diff.Positions{"equal": at5, "behind": at6, "ahead": at5, "lacking": at5}
	replica := diff.Positions{"equal": at5, "behind": at5, "ahead": at6, "omitted": at5}
	names := []mbox.Name{"ahead", "behind", "equal", "lacking", "omitted"}

	for name, c := range map[string]struct {
		cursor mbox.Name
		began  time.Time
		more   int
		want   []mbox.Name // the map is empty, so an ordinary step has no names
	}{
		"during the sweep":     {"m", now.Add(time.Second), 0, []mbox.Name{"ahead", "behind", "lacking", "omitted"}},
		"before the sweep":     {"m", now.Add(-time.Second), 0, nil},
		"the sweep restarts":   {"", now.Add(time.Second), 0, nil},
		"too many are unequal": {"m", now.Add(time.Second), perRound, nil},
	} {
		t.Run(name, func(t *testing.T) {
			shared := &sharedSweep{c.began, map[mbox.Name]bool{}}
			shared.add(names, backend, replica)
			shared.add(names, backend, backend) // replication has caught up since
			for i := range c.more {
				other := mbox.Name(fmt.Sprint(i))
				shared.add([]mbox.Name{other}, diff.Positions{other: at5}, nil)
			}

			monitor := newComparer(newWatcher(newMonitor(t), Point{}))
			monitor.cursor, monitor.began = c.cursor, now
			monitor.shared.Store(shared)
			got, next := monitor.nextStep(monitor.host.State())
			slices.Sort(got)
			if !slices.Equal(got, c.want) || next != "" {
				t.Errorf("the step reads %v and continues at %q, want %v and the end", got, next, c.want)
			}
		})
	}
}
