package syncrep

import (
	"context"
	"errors"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"murder/cluster/service"
	"murder/fsm"
	"murder/internal/mbox"
)

const barrierLimit = 10 * time.Second

// site has the backend "a", and its replica "b".
type site struct {
	Service
	t             *testing.T
	machine       *fsm.Machine
	stalled, dead atomic.Bool
}

func newSite(t *testing.T, mode fsm.SyncMode) *site {
	t.Helper()
	s := &site{t: t, machine: fsm.New()}
	s.apply(fsm.SetClusterVersion{Version: fsm.Version6})
	s.put(fsm.Backend{Name: "a", Sync: mode})
	s.put(fsm.Backend{Name: "b", ReplicaOf: "a"})

	h := &service.Host{Log: slog.New(slog.DiscardHandler), State: s.machine.View, Go: func(task func(context.Context)) { go task(t.Context()) }}
	s.Register(h, Config{Barrier: s.barrier, Responds: func(context.Context, mbox.Server) bool { return !s.dead.Load() }})
	return s
}

func (s *site) barrier(ctx context.Context, _ mbox.Server) error {
	if !s.stalled.Load() {
		return nil
	}
	sleep(ctx, barrierLimit)
	return errors.New("late")
}

func (s *site) apply(c fsm.Command) {
	applied, err := s.machine.Apply(s.machine.Index()+1, fsm.AppendBatch(nil, 0, []fsm.Envelope{{Command: c}}))
	if err != nil || applied.Results[0].Refusal != fsm.NotRefused {
		s.t.Fatal(applied, err)
	}
}

func (s *site) put(b fsm.Backend) {
	old, _ := s.machine.View().Backend(b.Name)
	b.Index = old.Index
	s.apply(fsm.PutBackend{Backend: b})
}

// deliver returns what a client sees.
func (s *site) deliver(ctx context.Context, server mbox.Server) string {
	if err := s.Admit(server); err != nil {
		return "refused"
	}

	began, result := time.Now(), "ok"
	if err := s.Confirm(ctx, server); err != nil {
		result = "deferred"
	}
	if time.Since(began) > 0 {
		return "late " + result
	}
	return result
}

func TestModes(t *testing.T) {
	fence := func(s *site) { s.put(fsm.Backend{Name: "a", Fence: fsm.Fenced, Successor: "b", Sync: s.mode("a")}) }
	steps := []struct {
		name   string
		change func(*site)
		server mbox.Server
		want   [3]string // with off, prefer and require
	}{
		{"working", func(*site) {}, "a", [...]string{"ok", "ok", "ok"}},
		{"stored on the replica", func(*site) {}, "b", [...]string{"ok", "deferred", "deferred"}},
		{"dead backend", func(s *site) { s.stalled.Store(true); s.dead.Store(true) }, "a", [...]string{"ok", "late deferred", "late deferred"}},
		{"dead replica", func(s *site) { s.dead.Store(false) }, "a", [...]string{"ok", "late ok", "late deferred"}},
		{"an hour later", func(s *site) { sleep(s.t.Context(), time.Hour) }, "a", [...]string{"ok", "ok", "refused"}},
		{"repaired", func(s *site) { s.stalled.Store(false); sleep(s.t.Context(), 2*barrierLimit) }, "a", [...]string{"ok", "ok", "ok"}},
		{"dead again", func(s *site) { s.stalled.Store(true) }, "a", [...]string{"ok", "late ok", "late deferred"}},
		{"fenced", fence, "a", [...]string{"ok", "deferred", "deferred"}},
		{"taking over", func(*site) {}, "b", [...]string{"ok", "ok", "refused"}},
	}
	for i, mode := range []fsm.SyncMode{fsm.SyncOff, fsm.SyncPrefer, fsm.SyncRequire} {
		synctest.Test(t, func(t *testing.T) {
			s := newSite(t, mode)
			for _, step := range steps {
				synctest.Wait()
				step.change(s)
				if got := s.deliver(t.Context(), step.server); got != step.want[i] {
					t.Errorf("mode %q, %s: got %s, want %s", mode, step.name, got, step.want[i])
				}
			}
		})
	}
}

func TestInterruptedWaitAcknowledgesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, fsm.SyncPrefer)
		s.stalled.Store(true)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()

		if got := s.deliver(ctx, "a"); got != "late deferred" || s.obstacle("a") != nil {
			t.Errorf("got %s, and the obstacle %v", got, s.obstacle("a"))
		}
	})
}

func TestTryRefusesAnUnroutedTransportMap(t *testing.T) {
	s := newSite(t, fsm.SyncOff)
	s.host.Member = func() bool { return true }
	for _, unrouted := range []bool{false, true} {
		s.cfg.Unrouted = func() bool { return unrouted }
		if err := s.Try(t.Context(), "a"); (err != nil) != unrouted {
			t.Errorf("unrouted is %v: %v", unrouted, err)
		}
	}
}
