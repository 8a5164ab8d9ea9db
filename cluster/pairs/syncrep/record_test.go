package syncrep

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"murder/cluster/pairs/supervisor"
	"murder/cluster/peer/identity"
	"murder/cluster/service"
	"murder/fsm"
	"murder/internal/mbox"
	"murder/internal/sleep"
	"murder/test/kit/safety"
)

func (s *site) wantDelivery(want string) {
	s.t.Helper()
	if got := s.deliver(s.t.Context(), "a"); got != want {
		s.t.Fatalf(safety.Violation+"got %s, want %s; the record is %+v", got, want, s.record())
	}
}

func (s *site) wantStatus(want fsm.ProtectionStatus) {
	s.t.Helper()
	sleep.For(s.t.Context(), time.Minute)
	if got := s.record(); got.Status != want {
		s.t.Fatalf(safety.Violation+"got %+v, want status %d", got, want)
	}
}

// restarted returns another process with the same disk, and the map that it has now.
func (s *site) restarted(v *fsm.View) *Service {
	h := &service.Host{ID: s.host.ID, Log: s.host.Log, Changed: s.host.Changed, State: func() *fsm.View { return v }}
	next := &Service{host: h, cfg: s.cfg}
	next.loadNotes()
	return next
}

func TestOnlyMailWithOneCopyEndsTheProtection(t *testing.T) {
	for mode, want := range map[fsm.SyncMode]fsm.ProtectionStatus{fsm.SyncPrefer: fsm.ProtectionOut, fsm.SyncRequire: fsm.ProtectionIn} {
		synctest.Test(t, func(t *testing.T) {
			s := newSite(t, fsm.Version7, mode)
			s.rejoin()
			s.stalled.Store(true)
			s.dead.Store(true)
			s.wantDelivery("late deferred")
			s.wantStatus(fsm.ProtectionIn)

			s.dead.Store(false)
			s.events = nil
			s.deliver(t.Context(), "a")
			s.deliver(t.Context(), "a")
			s.wantStatus(want)
			if mode == fsm.SyncPrefer && !slices.Equal(s.events, []string{"is not protected: late"}) {
				t.Errorf("events: %q", s.events)
			}
		})
	}
}

func TestUnreplicatedMailboxEndsTheProtection(t *testing.T) {
	for _, mode := range []fsm.SyncMode{fsm.SyncPrefer, fsm.SyncRequire} {
		for stalled, want := range map[bool]fsm.ProtectionStatus{false: fsm.ProtectionIn, true: fsm.ProtectionOut} {
			synctest.Test(t, func(t *testing.T) {
				s := newSite(t, fsm.Version7, mode)
				s.rejoin()
				s.stalled.Store(stalled)

				if err := s.Replicate(t.Context(), "a", []mbox.Stored{{Mailbox: "user.ann.Work"}}); err != nil {
					t.Fatal(err)
				}
				s.wantStatus(want)
			})
		}
	}
}

// The replica takes over without the change, and nothing may prevent that.
func TestAdminChangeFailsWithItsBackend(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, fsm.Version8, fsm.SyncPrefer)
		s.rejoin()
		s.stalled.Store(true)
		s.dead.Store(true)

		if err := s.Replicate(t.Context(), "a", nil); err == nil {
			t.Error(safety.Violation + "the change is acknowledged")
		}
		s.wantStatus(fsm.ProtectionIn)
	})
}

func TestIsolatedFrontendNotesItsMail(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, fsm.Version7, fsm.SyncPrefer)
		s.rejoin()
		s.stalled.Store(true)
		s.leaderless.Store(true)
		s.wantDelivery("late ok")
		s.wantDelivery("ok")
		s.wantStatus(fsm.ProtectionIn)

		a, err := s.restarted(s.view()).ownAccount(t.Context(), identity.Member{}, accountRequest{Backend: "a"})
		if verdict := verdictOf(s.record(), accounts{{Out: a}}.objection()); err != nil || verdict.Safe || verdict.Unknown {
			t.Fatalf(safety.Violation+"after a restart: %+v, %v", verdict, err)
		}

		s.leaderless.Store(false)
		s.wantStatus(fsm.ProtectionOut)
		if left := s.restarted(s.view()).notes.Unreported; len(left) > 0 || !timeOf(s.record().Since).Equal(a.Unreported) {
			t.Errorf("the notes %v are left, and the record is %+v", left, s.record())
		}
	})
}

func TestIsolatedFrontendDefersMailOfAStrictPair(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, fsm.Version7, fsm.SyncPrefer)
		s.apply(fsm.ChangeProtection{Backend: "a", Step: fsm.ProtectionSetRules, Replica: "b", Strict: true})
		s.rejoin()
		s.stalled.Store(true)
		s.leaderless.Store(true)
		s.wantDelivery("late deferred")
		s.wantDelivery("refused")

		s.stalled.Store(false)
		s.leaderless.Store(false)
		s.wantStatus(fsm.ProtectionIn)
		s.wantDelivery("ok")
	})
}

func TestIdleFrontendWithoutALeaderStoresNothing(t *testing.T) {
	for _, mode := range []fsm.SyncMode{fsm.SyncPrefer, fsm.SyncRequire} {
		synctest.Test(t, func(t *testing.T) {
			s := newSite(t, fsm.Version7, mode)
			s.apply(fsm.ChangeProtection{Backend: "a", Step: fsm.ProtectionSetRules, Replica: "b", Strict: true})
			s.rejoin()
			s.host.Leader = func() string { return map[bool]string{false: "c1"}[s.leaderless.Load()] }
			s.host.Go(s.watchLeader)

			s.stalled.Store(true)
			s.leaderless.Store(true)
			time.Sleep(11 * time.Second)
			s.wantDelivery("refused")

			s.stalled.Store(false)
			s.leaderless.Store(false)
			time.Sleep(2 * barrierLimit)
			s.wantStatus(fsm.ProtectionIn)
			s.wantDelivery("ok")
		})
	}
}

func TestRestartWithAnOlderMapDefersMail(t *testing.T) {
	s := newSite(t, fsm.Version7, fsm.SyncOff)
	saved := s.view()
	s.put(fsm.Backend{Name: "a", Sync: fsm.SyncPrefer})
	req := accountRequest{Backend: "a", Index: s.record().Announced, Agree: true}
	if _, err := s.ownAccount(t.Context(), identity.Member{}, req); err != nil {
		t.Fatal(err)
	}

	if old := s.restarted(saved); !old.Synchronous("a") || old.WouldAdmit("a") == nil || old.Synchronous("other") {
		t.Error(safety.Violation + "the frontend follows its old map")
	}
	if err := s.restarted(s.view()).WouldAdmit("a"); err != nil {
		t.Errorf("with the current map: %v", err)
	}
}

func TestWitness(t *testing.T) {
	s := newSite(t, fsm.Version7, fsm.SyncPrefer)
	take := func(at *Service, role identity.Role, step fsm.ProtectionStep) (fsm.Protection, error) {
		return at.serveWitness(t.Context(), identity.Member{Role: role}, fsm.ChangeProtection{Backend: "a", Step: step, Round: 5})
	}
	if _, err := take(&s.Service, identity.Frontend, fsm.ProtectionDoubt); err == nil {
		t.Error(safety.Violation + "a node responds that is not the witness")
	}

	s.apply(fsm.ChangeProtection{Backend: "a", Step: fsm.ProtectionSetRules, Replica: "b", Witness: s.host.ID})
	for _, step := range []fsm.ProtectionStep{fsm.ProtectionJoin, fsm.ProtectionEnter} {
		if _, err := take(&s.Service, identity.Frontend, step); err == nil {
			t.Errorf(safety.Violation+"a frontend may take step %d", step)
		}
		take(&s.Service, identity.Coordinator, step)
	}
	if got, err := take(s.restarted(s.view()), identity.Frontend, fsm.ProtectionRead); got.Status != fsm.ProtectionIn {
		t.Errorf("after a restart: %+v, %v", got, err)
	}

	if err := os.WriteFile(filepath.Join(s.cfg.DataDir, witnessFile), []byte(`{"a": {"Status": 2}, "b`), 0o600); err != nil {
		t.Fatal(err)
	}
	s.put(fsm.Backend{Name: "a", Sync: fsm.SyncPrefer, Fence: fsm.Fenced, FencedAt: 7, Successor: "b"})
	got, err := take(s.restarted(s.view()), identity.Frontend, fsm.ProtectionRead)
	if err != nil || got.Status != fsm.ProtectionOut || got.AllowsOneCopy() {
		t.Errorf(safety.Violation+"with a corrupt file, after the fence: %+v, %v", got, err)
	}
}

func TestLossesOutlastOtherVerdicts(t *testing.T) {
	s := newSite(t, fsm.Version7, fsm.SyncPrefer)
	store := func(t takeover) {
		if err := s.changeTakeovers(s.t.Context(), func(list []takeover) []takeover { return append(list, t) }); err != nil {
			s.t.Fatal(err)
		}
	}
	store(takeover{Backend: "gone", Seal: 1, Verdict: supervisor.Verdict{Cause: "late", Messages: 218}})
	for range 20 {
		store(takeover{Backend: "a", Verdict: supervisor.Verdict{Safe: true, Cause: string(make([]byte, 1000))}})
	}

	if found := lossFindings(s.view()); len(found) != 1 || found[0].Subject != "gone" {
		t.Fatalf("got %+v", found)
	}
	if err := s.Dismiss(t.Context(), "gone"); err != nil || len(lossFindings(s.view())) > 0 {
		t.Errorf("after the dismissal: %+v, %v", lossFindings(s.view()), err)
	}
}
