package failover

import (
	"context"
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

func TestNewPairHasNoAutomaticFailover(t *testing.T) {
	s := newPairService(t)
	for _, want := range []int{0, 60} { // a setting of an earlier pair, and then one of this pair
		wantSuccess(t, s.host.Propose(t.Context(), fsm.SetSetting{Key: decide.SettingAuto + "be2", Value: `{"with":"be1","seconds":60}`}))
		if r, err := s.setReplica(t.Context(), declareBe2); err != nil || r.AutoSeconds != want {
			t.Errorf("the wait is %d, want %d: %v", r.AutoSeconds, want, err)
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
