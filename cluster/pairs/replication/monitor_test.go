package replication

import (
	"context"
	"log/slog"
	"testing"
	"time"

	"murder/cluster/consensus/commit"
	"murder/cluster/pairs/supervisor"
	"murder/cluster/service"
	"murder/fsm"
	"murder/internal/mbox"
)

// newMonitor runs on a state machine in which be2 is the replica of be1.
func newMonitor(t *testing.T) *Monitor {
	m := fsm.New()
	h := &service.Host{ID: "c1", Log: slog.New(slog.DiscardHandler), Now: time.Now, State: m.View,
		Propose: func(_ context.Context, c fsm.Command) error {
			applied, err := m.Apply(m.Index()+1, fsm.AppendBatch(nil, 0, []fsm.Envelope{{Command: c}}))
			if err != nil {
				return err
			}
			return commit.Refused(applied.Results[0])
		}}
	for _, c := range []fsm.Command{fsm.SetClusterVersion{Version: fsm.Version5},
		fsm.PutBackend{Backend: fsm.Backend{Name: "be1"}}, fsm.PutBackend{Backend: fsm.Backend{Name: "be2", ReplicaOf: "be1"}}} {
		wantSuccess(t, h.Propose(t.Context(), c))
	}
	return &Monitor{host: h}
}

func newWatcher(m *Monitor, stored Point) *watcher {
	return &watcher{Monitor: m, backend: "be1", replica: "be2", point: stored, report: func(func(*supervisor.Facts)) {}}
}

func wantSuccess(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// A new leader's markers arrive long before its comparison comes to the mailbox that differs.
func TestDivergenceOutlastsTheLeader(t *testing.T) {
	s, now := newMonitor(t), time.Unix(1700000000, 0)
	elect := func() *comparer {
		return newComparer(newWatcher(s, Last(s.host.State(), "be1", "be2")))
	}
	round := func(c *comparer, what string, known bool) {
		t.Helper()
		now = now.Add(time.Minute)
		c.publish(s.host.State(), supervisor.Names{})
		c.arrived(Point{Index: 1, Time: now}, RouteRelay)
		wantSuccess(t, Store(t.Context(), s.host, func(_, _ mbox.Server) (Point, bool) { return c.point, true }))
		if lag := c.measurement(); lag.Known() != known || c.point.Time.Equal(now) != known {
			t.Errorf("%s: the replica is %s, with %+v", what, lag, c.point)
		}
	}
	c := elect()
	c.swept = now
	round(c, "all is equal", true)
	c = elect()
	round(c, "a new leader", true)
	c.diffs["user.zoe"] = difference{since: now, lasting: true}
	round(c, "a mailbox differs", false)
	c = elect()
	round(c, "the next leader has not compared it yet", false)
	c.swept = now
	round(c, "it has been repaired", true)
}

func TestWhenMarkersAreSent(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*watcher)
		want   int // rounds with markers in a minute
	}{
		"idle":                {func(*watcher) {}, 10},
		"direct":              {func(w *watcher) { w.point.Relayed, w.progress.seen.Sessions = false, 0 }, 10},
		"mail passes a relay": {func(w *watcher) { w.progress.seen.Busy = true }, 30},
		"a relay is lost":     {func(w *watcher) { w.progress.seen.Partial = true }, 30},
		"disconnected":        {func(w *watcher) { w.progress.seen.Sessions = 0 }, 30},
		"a mailbox differs":   {func(w *watcher) { w.found.users = 1 }, 30},
		"no point yet":        {func(w *watcher) { w.point = Point{} }, 30},
	} {
		m, now := newMonitor(t), time.Unix(1e9, 0)
		m.host.Now = func() time.Time { return now }
		w := newWatcher(m, Point{Time: now, Relayed: true})
		w.marked, w.progress.seen.Sessions = now, 1
		c.change(w)

		sent := 0
		for range time.Minute / roundEvery {
			now = now.Add(roundEvery)
			if w.stalled() {
				t.Errorf("%s: a pause counts as a delay", name)
			}
			skipped := w.skipRound()
			if !skipped {
				sent++
				w.arrived(Point{Time: now, Seen: now}, "")
			} else if w.point.Time.Equal(now) {
				t.Errorf("%s: the point advances without markers", name)
			}
		}
		if sent != c.want {
			t.Errorf("%s: %d rounds, want %d", name, sent, c.want)
		}
	}
}
