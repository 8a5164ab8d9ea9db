package health

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"murder/cluster/admin"
	"murder/cluster/service"
	"murder/fsm"
	"murder/internal/backend"
	"murder/internal/mbox"
)

// However many frontends there are, one of them probes IMAP every 2 s, and all together about twice a second.
func TestProbeRateDoesNotGrowWithFrontends(t *testing.T) {
	for _, frontends := range []int{1, 2, 20, 200} {
		nodes := []fsm.Node{{ID: "c1", Role: fsm.RoleCoordinator, Services: map[string]string{"http": "c1:7403"}}}
		for i := range frontends {
			nodes = append(nodes, fsm.Node{ID: fmt.Sprint("f", i), Role: fsm.RoleFrontend, Services: map[string]string{"imap": "f:143"}})
		}
		for _, svc := range services {
			perSecond, lookouts, shortest := 0.0, 0, time.Hour
			for _, n := range nodes[1:] {
				r := newRoster(n.ID, nodes)
				every := r.interval("be1", backend.State{Service: svc}, 0)
				if perSecond, shortest = perSecond+1/every.Seconds(), min(shortest, every); r.lookout("be1", svc) {
					lookouts++
				}
			}
			every, limit := 2*time.Second, 2.5
			if !svc.Essential() {
				every, limit = 45*time.Second, 4.0/60
			}
			if lookouts != 1 || shortest != every || perSecond > limit {
				t.Errorf("%d frontends, %s: %d lookouts, every %v, %.1f probes a second", frontends, svc, lookouts, shortest, perSecond)
			}
		}
	}
}

func TestProbesOfASlowServiceBackOff(t *testing.T) {
	slow := backend.State{Service: backend.Sieve, Delay: 3 * time.Second}
	for repeats, seconds := range []float64{1, 2, 4, 8, 16, 32, 45, 45} {
		if got := newRoster("f1", nil).interval("be1", slow, repeats); got.Seconds() != seconds {
			t.Errorf("after %d probes: %v, want %v s", repeats, got, seconds)
		}
	}
}

// A record can come and go between two rounds of the watcher.
func TestOutageEndsWithLastRecord(t *testing.T) {
	set, listed := backend.New(backend.Config{}), []mbox.Server{"be1"}
	m := New(&service.Host{ID: "f1", Now: time.Now, State: fsm.New().View},
		Config{Set: func() *backend.Set { return set }, Listed: func() []mbox.Server { return listed }})
	set.LoginFailed("be1", backend.IMAP, errors.New("refused"))
	if list := m.ownView(); len(list) != 1 {
		t.Fatalf("with a record: %+v", list)
	}
	listed = nil
	if list := m.ownView(); len(list) != 0 {
		t.Errorf("without a record: %+v", list)
	}
}

func TestOneEventForEachChange(t *testing.T) {
	var w watched
	var got []string
	for _, step := range []struct {
		imap, lmtp, cause string
		lasts             bool
	}{
		{"up", "up", "", true},
		{"up", "down", "connection refused", false}, // Cyrus is stopping
		{"down", "down", "not responding", true},
		{"down", "down", "no route to host", true},
		{"up", "up", "", false}, // its configuration has not been checked yet
		{"misconfigured", "up", "namespace", true},
		{"up", "up", "", false}, // now it has
	} {
		b := admin.Backend{Server: "be1", Services: []admin.BackendStatus{
			{Node: "f1", Service: "imap", State: step.imap, Verdict: step.imap, LastError: step.cause},
			{Node: "f1", Service: "lmtp", State: step.lmtp, Verdict: step.lmtp, LastError: step.cause}}}
		for range 2 {
			if e, ok := w.event(b); ok {
				got = append(got, e.Text)
			}
			if step.lasts {
				w.seenAt = w.seenAt.Add(-settle)
			}
		}
	}
	if want := []string{"is down: not responding", "is misconfigured: namespace", "works again"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestContactNeedsSilenceOfAllServices(t *testing.T) {
	set := backend.New(backend.Config{Default: backend.Settings{TLS: backend.NoTLS, Ports: map[backend.Service]int{backend.IMAP: 1}}})
	var w watched
	if _, tried := w.contact(set.State("127.0.0.1")); tried {
		t.Error("a contact before any attempt")
	}
	set.Probe(t.Context(), "127.0.0.1", backend.IMAP)
	down := set.State("127.0.0.1")[0]
	down.DownSince = time.Now().Add(-time.Hour)
	heard := down
	heard.HeardAt = time.Now().Add(-time.Minute)
	noticedLate, paused := heard, heard
	noticedLate.DownSince, paused.DownSince = heard.HeardAt.Add(5*time.Second), time.Now()
	for name, c := range map[string]struct {
		states  []backend.State
		reached bool
		since   time.Duration
	}{
		"all are down":                 {[]backend.State{down, down}, false, time.Hour},
		"a session still got bytes":    {[]backend.State{down, heard}, false, time.Minute},
		"it counts from the last byte": {[]backend.State{noticedLate}, false, time.Minute},
		"this node was paused":         {[]backend.State{paused}, false, 0},
		"LMTP works":                   {[]backend.State{down, {Service: backend.LMTP, HeardAt: time.Now()}}, true, 0},
	} {
		if got, tried := w.contact(c.states); !tried || got.Reached != c.reached || got.For.Truncate(time.Minute) != c.since {
			t.Errorf("%s: %+v", name, got)
		}
	}
}
