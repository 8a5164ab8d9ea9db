package replication

import (
	"time"

	"murder/cluster/pairs/diff"
	"murder/internal/mbox"
)

// A pair is protected only after Complete, and after the monitor's first sweep. Both compare all mailboxes, and most of their
// time is Cyrus's opening of each. So the monitor's sweep takes from Complete which mailboxes were equal.

// sharedSweep is what one run of Complete has read, over connections that have lasted throughout.
type sharedSweep struct {
	began   time.Time
	unequal map[mbox.Name]bool // in any reading
}

// add notes a reading of both servers.
func (s *sharedSweep) add(names []mbox.Name, backend, replica diff.Positions) {
	for _, name := range names {
		if backend[name] != replica[name] && !s.overflows() {
			s.unequal[name] = true
		}
	}
}

// overflows reports whether too many mailboxes differ for one round. The monitor then reads all of them itself.
func (s *sharedSweep) overflows() bool { return len(s.unequal) > perRound }

// finishes reports whether reading the unequal mailboxes completes a sweep. An earlier reading may precede the outage that
// has caused that sweep.
func (s *sharedSweep) finishes(sweepBegan time.Time) bool {
	return s != nil && !s.overflows() && s.began.After(sweepBegan)
}

// shareSweep passes a finished sweep to the monitor.
func (m *Monitor) shareSweep(backend mbox.Server, s *sharedSweep) {
	if w := m.watchers.Of(backend); w != nil {
		w.shared.Store(s)
		signal(w.hurry)
	}
}
