package replication

import (
	"errors"
	"testing"
	"time"

	"murder/fsm"
)

// A failover doubts the inboxes that have changed after the index, so that must not stay behind while the pair is protected.
func TestIndexAdvancesAfterComplete(t *testing.T) {
	m := newMonitor(t)
	wantSuccess(t, m.host.Propose(t.Context(), fsm.SetClusterVersion{Version: fsm.Version8}))
	be1, _ := m.host.State().Backend("be1")
	be1.Sync = fsm.SyncPrefer
	wantSuccess(t, m.host.Propose(t.Context(), fsm.PutBackend{Backend: be1}))

	w := newWatcher(m, Point{Index: 1, Time: time.Now()})
	restart := func() { w.responded(&serverError{"be1", errors.New("connection reset")}) }
	want := func(when string, index uint64) {
		t.Helper()
		if got := w.beforeLostReuse(t.Context(), Point{Index: 9}).Index; got != index {
			t.Errorf("%s: the index is %d, want %d", when, got, index)
		}
	}

	restart()
	want("after a restart", 1)

	w.completed = w.failed.Add(time.Second)
	want("after Complete", 9)

	w.completed = w.failed
	restart()
	want("after another restart", 1)
}
