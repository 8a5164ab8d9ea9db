package syncrep

import (
	"context"
	"errors"
	"log/slog"
	"reflect"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"murder/cluster/admin"
	"murder/cluster/consensus/commit"
	"murder/cluster/pairs/supervisor"
	"murder/cluster/service"
	"murder/fsm"
	"murder/internal/mbox"
	"murder/internal/sleep"
)

const barrierLimit = 10 * time.Second

// site has the backend "a", and its replica "b".
type site struct {
	Service
	t             *testing.T
	machine       *fsm.Machine
	stalled, dead atomic.Bool
	leaderless    atomic.Bool
	applying      sync.Mutex // for the machine
	events        []string
}

func newSite(t *testing.T, version uint32, mode fsm.SyncMode) *site {
	t.Helper()
	s := &site{t: t, machine: fsm.New()}
	s.apply(fsm.SetClusterVersion{Version: version})
	s.put(fsm.Backend{Name: "b", ReplicaOf: "a"})
	s.put(fsm.Backend{Name: "a", Sync: mode})

	h := &service.Host{ID: "f1", Log: slog.New(slog.DiscardHandler), State: s.view, Now: time.Now, Barrier: s.read, Propose: s.propose,
		Changed: func() <-chan struct{} { return nil },
		Auditor: func(e admin.SiteEvent) { s.events = append(s.events, e.Text) },
		Go:      func(task func(context.Context)) { go task(t.Context()) }}
	s.Register(h, Config{Barrier: s.barrier, Responds: func(context.Context, mbox.Server) bool { return !s.dead.Load() },
		Pairs: new(supervisor.Supervisor), DataDir: t.TempDir()})
	return s
}

func (s *site) view() *fsm.View {
	s.applying.Lock()
	defer s.applying.Unlock()
	return s.machine.View()
}

func (s *site) read(ctx context.Context) (uint64, error) {
	if s.leaderless.Load() {
		<-ctx.Done()
		return 0, mbox.ErrUnavailable
	}
	return s.view().Index(), nil
}

func (s *site) propose(_ context.Context, c fsm.Command) error {
	s.applying.Lock()
	defer s.applying.Unlock()
	applied, err := s.machine.Apply(s.machine.Index()+1, fsm.AppendBatch(nil, 0, []fsm.Envelope{{Command: c}}))
	if err != nil {
		return err
	}
	return commit.Refused(applied.Results[0])
}

func (s *site) record() fsm.Protection { return recordOf(s.view(), "a") }

// rejoin does what the leader would.
func (s *site) rejoin() {
	if s.mode("a") == fsm.SyncOff {
		return
	}
	if announced := s.record().Announced; announced != 0 {
		s.apply(fsm.ChangeProtection{Backend: "a", Step: fsm.ProtectionAgree, Announced: announced})
	}
	if err := s.pair("a").rejoin(s.t.Context(), s.record(), func(uint64) error { return nil }); err != nil {
		s.t.Fatal(err)
	}
}

func (s *site) barrier(ctx context.Context, _ mbox.Server, _ []mbox.Stored) error {
	if !s.stalled.Load() {
		return nil
	}
	sleep.For(ctx, barrierLimit)
	return errors.New("late")
}

func (s *site) apply(c fsm.Command) {
	if err := s.propose(s.t.Context(), c); err != nil {
		s.t.Fatal(err)
	}
}

func (s *site) put(b fsm.Backend) {
	old, _ := s.view().Backend(b.Name)
	b.Index = old.Index
	s.apply(fsm.PutBackend{Backend: b})
}

// deliver returns what a client sees.
func (s *site) deliver(ctx context.Context, server mbox.Server) string {
	if err := s.Admit(server); err != nil {
		return "refused"
	}

	began, result := time.Now(), "ok"
	if _, err := s.Confirm(ctx, server, nil); err != nil {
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
		{"an hour later", func(s *site) { sleep.For(s.t.Context(), time.Hour) }, "a", [...]string{"ok", "ok", "refused"}},
		{"repaired", func(s *site) { s.stalled.Store(false); sleep.For(s.t.Context(), 2*barrierLimit); s.rejoin() }, "a", [...]string{"ok", "ok", "ok"}},
		{"dead again", func(s *site) { s.stalled.Store(true) }, "a", [...]string{"ok", "late ok", "late deferred"}},
		{"fenced", fence, "a", [...]string{"ok", "deferred", "deferred"}},
		{"taking over", func(*site) {}, "b", [...]string{"ok", "ok", "refused"}},
	}
	for i, mode := range []fsm.SyncMode{fsm.SyncOff, fsm.SyncPrefer, fsm.SyncRequire} {
		synctest.Test(t, func(t *testing.T) {
			s := newSite(t, fsm.Version7, mode)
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

// change returns what a client sees after a change of flags, and the status at that time.
func (s *site) change() string {
	began, result := time.Now(), "ok"
	if _, err := s.Confirm(s.t.Context(), "a", []mbox.Stored{{Mailbox: "user.kim", Change: mbox.ChangeMailbox}}); err != nil {
		result = "unconfirmed"
	}
	if time.Since(began) > 0 {
		result = "late " + result
	}
	return result + ", " + [...]string{"out", "joining", "in"}[s.record().Status]
}

func TestChangesFollowPreferInEitherMode(t *testing.T) {
	steps := []struct {
		name   string
		change func(*site)
		want   string
	}{
		{"working", (*site).rejoin, "ok, in"},
		{"dead backend", func(s *site) { s.stalled.Store(true); s.dead.Store(true) }, "late unconfirmed, in"},
		{"dead replica", func(s *site) { s.dead.Store(false) }, "late ok, out"},
		{"afterwards", func(*site) {}, "ok, out"},
		{"repaired", func(s *site) { s.stalled.Store(false); s.rejoin() }, "ok, in"},
		{"strict, without a leader", func(s *site) {
			s.apply(fsm.ChangeProtection{Backend: "a", Step: fsm.ProtectionSetRules, Replica: "b", Strict: true})
			s.stalled.Store(true)
			s.leaderless.Store(true)
		}, "late unconfirmed, in"},
	}
	for _, mode := range []fsm.SyncMode{fsm.SyncPrefer, fsm.SyncRequire} {
		synctest.Test(t, func(t *testing.T) {
			s := newSite(t, fsm.Version8, mode)
			for _, step := range steps {
				step.change(s)
				if got := s.change(); got != step.want {
					t.Errorf("mode %q, %s: got %s, want %s", mode, step.name, got, step.want)
				}
			}

			// An isolated frontend must still stop the mail that needs a replica.
			s.checkWithoutLeader(t.Context(), s.record())
			if s.Admit("a") == nil {
				t.Errorf("mode %q: mail is admitted", mode)
			}
		})
	}
}

func TestChangesDoNotWaitAtVersion7(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, fsm.Version7, fsm.SyncRequire)
		s.rejoin()
		s.stalled.Store(true)
		if got := s.change(); got != "ok, in" {
			t.Error(got)
		}
	})
}

func TestAnywhereWaitsForEverything(t *testing.T) {
	s := newSite(t, fsm.Version8, fsm.SyncRequire)
	var calls [][]mbox.Stored
	s.cfg.Barrier = func(_ context.Context, _ mbox.Server, stored []mbox.Stored) error {
		calls = append(calls, stored)
		return nil
	}

	upload := mbox.Stored{Mailbox: "user.kim", Subtree: true}
	_, err := s.Confirm(t.Context(), "a", []mbox.Stored{upload, mbox.Anywhere})
	if err != nil || !reflect.DeepEqual(calls, [][]mbox.Stored{nil, {upload}}) {
		t.Errorf("barriers %v: %v", calls, err)
	}
}

func TestInterruptedWaitAcknowledgesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, fsm.Version7, fsm.SyncPrefer)
		s.stalled.Store(true)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()

		if got := s.deliver(ctx, "a"); got != "late deferred" || s.record().Status == fsm.ProtectionOut {
			t.Errorf("got %s, and the record %+v", got, s.record())
		}
	})
}

func TestTryRefusesAnUnroutedTransportMap(t *testing.T) {
	s := newSite(t, fsm.Version7, fsm.SyncOff)
	s.host.Member = func() bool { return true }
	for _, unrouted := range []bool{false, true} {
		s.cfg.Unrouted = func() bool { return unrouted }
		if err := s.Try(t.Context(), "a"); (err != nil) != unrouted {
			t.Errorf("unrouted is %v: %v", unrouted, err)
		}
	}
}
