package failover

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"murder/cluster/backends"
	"murder/cluster/pairs/failover/decide"
	"murder/cluster/pairs/pairjob"
	"murder/cluster/pairs/pairstatus"
	"murder/cluster/pairs/relay"
	"murder/cluster/pairs/supervisor"
	"murder/cluster/peer/identity"
	"murder/fsm"
	"murder/internal/mbox"
	"murder/test/kit/pairstate"
)

var declareBe2 = Request{Backend: "be1", Replica: "be2"}

// newPairService runs on a state machine with be1 and be2. It has no administrator's login, so it connects to nothing.
func newPairService(t *testing.T) *Service {
	h := pairstate.NewHost()
	registry := backends.New(h, nil, func(*fsm.View) bool { return false })
	s := &Service{host: h, admin: registry.Admin(backends.ReachFenced), cfg: Config{Backends: registry, Relay: new(relay.Service),
		Pairs: new(supervisor.Supervisor), Status: new(pairstatus.Service)}}
	s.cfg.Status.Register(h, pairstatus.Config{Backends: registry, Pairs: s.cfg.Pairs})
	s.cfg.Relay.Register(h, relay.Config{Backends: registry, Port: func(mbox.Server) int { return 0 }, Timeout: func() time.Duration { return time.Minute }})
	for _, c := range []fsm.Command{fsm.SetClusterVersion{Version: fsm.Version5},
		fsm.PutBackend{Backend: fsm.Backend{Name: "be1"}}, fsm.PutBackend{Backend: fsm.Backend{Name: "be2"}}} {
		wantSuccess(t, h.Propose(t.Context(), c))
	}
	return s
}

func wantSuccess(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestDeclarationMeetsAnotherChange(t *testing.T) {
	for want, change := range map[string]func(*fsm.Backend){
		"":                           func(b *fsm.Backend) { b.Drain = true },
		"already the replica of be3": func(b *fsm.Backend) { b.ReplicaOf = "be3" },
	} {
		s := newPairService(t)
		propose := s.host.Propose
		s.host.Propose = func(ctx context.Context, c fsm.Command) error {
			if _, ok := c.(fsm.PutBackend); ok {
				s.host.Propose = propose
				wantSuccess(t, pairjob.Update(ctx, s.host, "be2", change))
			}
			return propose(ctx, c)
		}
		_, err := s.setReplica(t.Context(), declareBe2)
		if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
		if b := pairjob.RecordOf(s.host.State(), "be2"); want == "" && (b.ReplicaOf != "be1" || !b.Drain) {
			t.Errorf("a change is lost: %+v", b)
		}
	}
}

func TestEveryCoordinatorNeedsAFenceProgram(t *testing.T) {
	a := newPairService(t)
	a.cfg.FenceExec = func() []string { return nil }
	_, err := a.setReplica(t.Context(), declareBe2)
	wantSuccess(t, err)
	if _, err := a.setAuto(t.Context(), Request{Backend: "be1", AutoSeconds: 60}); err == nil || !strings.Contains(err.Error(), "fence_exec") || len(a.explainAuto()) > 0 {
		t.Errorf("enabling it here: %v, %v", err, a.explainAuto())
	}
	wantSuccess(t, a.storeAuto(t.Context(), "be1", "be2", `{"with":"be2","seconds":60}`))
	if found := a.explainAuto(); len(found) != 1 || !strings.Contains(found[0].Detail, "not set on c1") {
		t.Errorf("after another coordinator has enabled it: %v", found)
	}
}

func TestNewPairDropsAnEarlierPairsWait(t *testing.T) {
	s := newPairService(t)
	for _, want := range []int{0, 60} { // a setting of an earlier pair, and then one of this pair
		wantSuccess(t, s.host.Propose(t.Context(), fsm.SetSetting{Key: decide.SettingAuto + "be2", Value: `{"with":"be1","seconds":60}`}))
		if r, err := s.setReplica(t.Context(), declareBe2); err != nil || r.AutoSeconds != want {
			t.Errorf("the wait is %d, want %d: %v", r.AutoSeconds, want, err)
		}
	}
}

func TestDefaultFailover(t *testing.T) {
	finalize := func(s *Service) error {
		return s.host.Propose(t.Context(), fsm.SetClusterVersion{Version: fsm.Version8})
	}
	declare := func(backend, replica string) func(*Service) error {
		return func(s *Service) error {
			_, err := s.setReplica(t.Context(), Request{Backend: backend, Replica: replica})
			return err
		}
	}
	pair := declare("be1", "be2")
	turnOff := func(s *Service) error {
		_, err := s.setAuto(t.Context(), Request{Backend: "be1"})
		return err
	}
	replace := func(s *Service) error {
		return errors.Join(pairjob.DetachReplica(t.Context(), s.host, "be2"), declare("be1", "be3")(s))
	}
	failOver := func(s *Service) error {
		return errors.Join(pairjob.SetFence(t.Context(), s.host, "be1", "be2"), pairjob.Promote(t.Context(), s.host, "be2"), declare("be2", "be3")(s))
	}

	type steps []func(*Service) error
	for name, c := range map[string]struct {
		steps steps
		wait  time.Duration
	}{
		"new":                      {steps{finalize, pair}, 20 * time.Second},
		"new, another replica":     {steps{finalize, pair, replace}, 20 * time.Second},
		"new, failed over":         {steps{finalize, pair, failOver}, 20 * time.Second},
		"off, declared again":      {steps{finalize, pair, turnOff, pair}, 0},
		"off, another replica":     {steps{finalize, pair, turnOff, replace}, 0},
		"off, failed over":         {steps{finalize, pair, turnOff, failOver}, 0},
		"existing, declared again": {steps{pair, finalize, pair}, 0},
		"existing, failed over":    {steps{pair, finalize, failOver}, 0},
	} {
		s := newPairService(t)
		s.cfg.FenceExec = func() []string { return nil }
		wantSuccess(t, s.host.Propose(t.Context(), fsm.PutBackend{Backend: fsm.Backend{Name: "be3"}}))
		for _, step := range c.steps {
			wantSuccess(t, step(s))
		}

		backend := s.host.State().Serving("be1")
		wait := func() time.Duration {
			return decide.AutoWait(s.host.State(), backend, s.host.State().Pair(backend).Replica())
		}
		if wait() != 0 {
			t.Errorf("%s: the pair fails over while it is asynchronous, as at a restart during its setup", name)
		}
		wantSuccess(t, pairjob.Update(t.Context(), s.host, backend, func(b *fsm.Backend) { b.Sync = fsm.SyncPrefer }))
		if wait() != c.wait {
			t.Errorf("%s: the wait is %v, want %v", name, wait(), c.wait)
		}
	}
}

func TestPreconditionsOfAnOperation(t *testing.T) {
	h, migrating := pairstate.Changes{pairstate.ReplicaRecord("a", "")}.Apply(t, fsm.Version5), false
	admin := backends.New(h, nil, func(*fsm.View) bool { return migrating }).Admin(backends.ReachFenced)
	find := func(version uint32, typed string) error {
		_, _, err := admin.Find(t.Context(), backends.Operation{Name: "tests", Version: version}, typed)
		return err
	}

	pairstate.WantRefusal(t, "another spelling", find(5, " A"), "")
	pairstate.WantRefusal(t, "unknown name", find(5, "x"), "not a registered backend")
	pairstate.WantRefusal(t, "old cluster", find(6, "a"), "tests need cluster version 6")
	migrating = true
	pairstate.WantRefusal(t, "migration", find(5, "a"), "finish the migration")
	h.Role = identity.Frontend
	pairstate.WantRefusal(t, "frontend", find(5, "a"), "on a coordinator")
}
