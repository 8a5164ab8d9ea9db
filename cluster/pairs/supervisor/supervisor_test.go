package supervisor

import (
	"context"
	"log/slog"
	"maps"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"murder/cluster/consensus/commit"
	"murder/cluster/service"
	"murder/fsm"
	"murder/internal/mbox"
)

// site is a leader with one worker, which reports the replica that it was started for as a lag's route.
type site struct {
	Supervisor
	t      *testing.T
	worker Worker[Assignment]

	mu      sync.Mutex
	machine *fsm.Machine
	changed chan struct{}
}

func newSite(t *testing.T, needed func(*fsm.View, Roles) bool) *site {
	s := &site{t: t, machine: fsm.New(), changed: make(chan struct{})}
	s.Register(&service.Host{Log: slog.New(slog.DiscardHandler), State: s.view, Changed: func() <-chan struct{} {
		s.mu.Lock()
		defer s.mu.Unlock()
		return s.changed
	}})
	s.apply(fsm.SetClusterVersion{Version: fsm.Version7})

	s.worker.Needed, s.worker.Forget = needed, func(f *Facts) { f.Lag = nil }
	s.worker.Start = func(a *Assignment) *Assignment {
		a.Go(func(ctx context.Context) {
			report(a)
			<-ctx.Done()
		})
		return a
	}
	s.worker.Register(&s.Supervisor)
	return s
}

func report(a *Assignment) { a.Report(func(f *Facts) { f.Lag = &Lag{Route: string(a.Replica)} }) }

func (s *site) view() *fsm.View {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.machine.View()
}

func (s *site) apply(c fsm.Command) {
	s.t.Helper()
	s.mu.Lock()
	defer s.mu.Unlock()
	applied, err := s.machine.Apply(s.machine.Index()+1, fsm.AppendBatch(nil, 0, []fsm.Envelope{{Command: c}}))
	if err == nil {
		err = commit.Refused(applied.Results[0])
	}
	if err != nil {
		s.t.Fatal(err)
	}

	close(s.changed)
	s.changed = make(chan struct{})
}

func (s *site) put(records ...fsm.Backend) {
	s.t.Helper()
	for _, b := range records {
		old, _ := s.view().Backend(b.Name)
		b.Index = old.Index
		s.apply(fsm.PutBackend{Backend: b})
	}
}

// elect starts a term, and returns the function that ends it.
func (s *site) elect() (depose func()) {
	ctx, cancel := context.WithCancel(s.t.Context())
	var leading sync.WaitGroup
	leading.Go(func() { s.lead(ctx, nil) })
	return func() {
		cancel()
		leading.Wait()
	}
}

// wantRoute lets the supervisor catch up first. An empty route stands for no measurement.
func (s *site) wantRoute(route string) {
	s.t.Helper()
	time.Sleep(minPause)
	synctest.Wait()

	lag := s.Facts("a").Lag
	if (lag == nil) != (route == "") || lag != nil && lag.Route != route || (s.worker.Of("a") == nil) != (route == "") {
		s.t.Fatalf("got %+v, want the route %q", lag, route)
	}
}

func TestWhichPairsExist(t *testing.T) {
	s := newSite(t, nil)
	s.put(fsm.Backend{Name: "single"},
		fsm.Backend{Name: "alone", Sync: fsm.SyncRequire},
		fsm.Backend{Name: "r1", ReplicaOf: "unregistered"},
		fsm.Backend{Name: "r2", ReplicaOf: "active", Sync: fsm.SyncPrefer}, fsm.Backend{Name: "active", Sync: fsm.SyncPrefer},
		fsm.Backend{Name: "r3", ReplicaOf: "failing"}, fsm.Backend{Name: "failing", Fence: fsm.Fenced, Successor: "r3"},
		fsm.Backend{Name: "failed", Fence: fsm.Fenced, Successor: "single"},
		fsm.Backend{Name: "returned", Fence: fsm.Returned, Successor: "single", Sync: fsm.SyncPrefer})

	got := map[mbox.Server]mbox.Server{}
	for backend, roles := range rolesIn(s.view()) {
		got[backend] = roles.Replica
	}
	want := map[mbox.Server]mbox.Server{"alone": "", "unregistered": "r1", "active": "r2", "failing": "r3", "failed": ""}
	if !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestLateResultsAreDropped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, func(*fsm.View, Roles) bool { return true })
		depose := s.elect()
		s.put(fsm.Backend{Name: "b", ReplicaOf: "a"})
		s.wantRoute("b")
		earlierReplica := s.worker.Of("a")

		s.put(fsm.Backend{Name: "b"}, fsm.Backend{Name: "c", ReplicaOf: "a"})
		s.wantRoute("c")
		report(earlierReplica)
		s.wantRoute("c")

		earlierTerm := s.worker.Of("a")
		depose()
		if s.wantRoute(""); s.Leads() || s.Facts("a").OnLeader {
			t.Error("the node still owns the pair")
		}

		defer s.elect()()
		s.wantRoute("c")
		earlierTerm.Report(func(f *Facts) { f.Lag = nil })
		s.wantRoute("c")
	})
}

func TestWorkerRunsWhileItIsNeeded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, func(v *fsm.View, r Roles) bool { return v.SyncMode(r.Backend) != fsm.SyncOff })
		defer s.elect()()
		s.put(fsm.Backend{Name: "b", ReplicaOf: "a"})
		s.wantRoute("")

		s.put(fsm.Backend{Name: "a", Sync: fsm.SyncPrefer})
		s.wantRoute("b")
		first := s.worker.Of("a")
		s.put(fsm.Backend{Name: "a", Sync: fsm.SyncRequire})
		if s.wantRoute("b"); s.worker.Of("a") != first {
			t.Error("another mode has restarted the worker")
		}

		s.put(fsm.Backend{Name: "a"})
		s.wantRoute("")
		report(first)
		s.wantRoute("")
	})
}
