package replication

import (
	"testing"
	"time"

	"murder/fsm"
	"murder/internal/mbox"
)

// Mail of a backlog has old dates, but new files on the replica.
func TestMailSettlesAfterItHasArrived(t *testing.T) {
	m, start := newMonitor(t), time.Unix(1e9, 0)
	now := start.Add(time.Hour)
	m.host.Now = func() time.Time { return now }
	w := newWatcher(m, Point{Time: start, Settled: start})
	arrives := func(after time.Duration, want time.Time) {
		t.Helper()
		now = now.Add(after)
		w.arrived(Point{Time: now, Seen: now}, "")
		if !w.point.Settled.Equal(want) {
			t.Errorf("at %v, mail until %v is settled", now.Sub(start), w.point.Settled.Sub(start))
		}
	}

	arrives(0, start)
	arrives(settleTime, start)
	arrives(time.Second, start.Add(time.Hour))
	w.suspectRestart()
	arrives(time.Hour, start.Add(time.Hour))

	for _, version := range []fsm.SetClusterVersion{{Version: fsm.Version7}, {Version: fsm.Version8}} {
		wantSuccess(t, m.host.Propose(t.Context(), version))
		wantSuccess(t, Store(t.Context(), m.host, func(_, _ mbox.Server) (Point, bool) { return w.point, true }))
		got, want := Last(m.host.State(), "be1", "be2"), version.Version == fsm.Version8
		if got.Unchecked != want || got.Settled.Equal(w.point.Settled) != want {
			t.Errorf("at version %d, the next leader gets %+v", version.Version, got)
		}
	}
}

// Otherwise each check would read all mail since the mailbox began to differ.
func TestMailSettlesWhileAMailboxDiffers(t *testing.T) {
	m, start := newMonitor(t), time.Unix(1e9, 0)
	now := start
	m.host.Now = func() time.Time { return now }
	w := newWatcher(m, Point{Time: start, Settled: start, Diverged: true})

	for range 3 {
		now = now.Add(time.Hour)
		w.arrived(Point{Time: now, Seen: now}, "")
	}
	if age := now.Sub(w.point.Settled); age != time.Hour {
		t.Errorf("a check would read the mail of %v", age)
	}
}
