package health

import (
	"context"
	"net"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"murder/cluster/service"
	"murder/internal/backend"
	"murder/internal/sleep"
	"murder/internal/tlsconf"
)

// scheduleRig has one probe, whose facts are how long each target's run takes. It needs synctest.
type scheduleRig struct {
	Probe[string, time.Duration, int]
	mu      sync.Mutex
	targets map[string]time.Duration
	starts  map[string][]float64 // in seconds
}

func startSchedule(t *testing.T, frontends int, targets map[string]time.Duration) *scheduleRig {
	r, began := &scheduleRig{targets: targets, starts: map[string][]float64{}}, time.Now()
	r.Probe = Probe[string, time.Duration, int]{Every: 2 * Tick, Jitter: 0.25, Lock: &r.mu,
		Targets: func() map[string]time.Duration {
			r.mu.Lock()
			defer r.mu.Unlock()
			return r.targets
		},
		Due: func(_ string, _ time.Duration, s *Slot[int]) bool { return time.Since(s.Began) >= time.Second },
		Run: func(ctx context.Context, target string, takes time.Duration, s *Slot[int]) {
			r.mu.Lock()
			s.State++
			r.starts[target] = append(r.starts[target], time.Since(began).Seconds())
			r.mu.Unlock()
			sleep.For(ctx, takes)
		}}

	m := &Monitor{host: &service.Host{Go: func(task func(context.Context)) { go task(t.Context()) }}}
	m.watcher.roster.Store(&roster{frontends: frontends})
	r.Register(m)
	m.host.Go(m.runSchedule)
	synctest.Wait()
	return r
}

// after lets time pass, and runs f with the lock held.
func (r *scheduleRig) after(d time.Duration, f func()) {
	time.Sleep(d)
	synctest.Wait()
	r.mu.Lock()
	defer r.mu.Unlock()
	f()
}

func alwaysDue(string, time.Duration, *Slot[int]) bool { return true }

func TestSlowTargetRunsOnceAtATimeAndDelaysNoOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startSchedule(t, 1, map[string]time.Duration{"quick": 0, "slow": 2100 * time.Millisecond})
		r.after(4*time.Second, func() {
			if !slices.Equal(r.starts["quick"], []float64{0, 1, 2, 3, 4}) || !slices.Equal(r.starts["slow"], []float64{0, 2.5}) {
				t.Errorf("got %v", r.starts)
			}
			if slow := r.Slots["slow"]; slow.Running != 1 || time.Since(slow.Ended) != 1900*time.Millisecond {
				t.Errorf("got %+v", slow)
			}
		})
	})
}

func TestRemovedTargetIsForgotten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startSchedule(t, 1, map[string]time.Duration{"be1": 0})
		r.after(0, func() { r.targets = nil })
		r.after(time.Minute, func() {
			if r.Slots["be1"].State != 1 {
				t.Errorf("after skipped rounds: %+v", r.Slots["be1"])
			}
			r.targets = map[string]time.Duration{}
		})
		r.after(r.Every, func() {
			if len(r.Slots) != 0 {
				t.Errorf("after the removal: %v", r.Slots)
			}
		})
	})
}

func TestRequestJoinsARunUnlessTheyMayOverlap(t *testing.T) {
	for overlap, want := range map[bool]time.Duration{false: 500 * time.Millisecond, true: 600 * time.Millisecond} {
		synctest.Test(t, func(t *testing.T) {
			r := startSchedule(t, 1, map[string]time.Duration{"be1": 600 * time.Millisecond})
			r.after(100*time.Millisecond, func() { r.overlap = overlap })

			began := time.Now()
			r.round(false, alwaysDue).await(t.Context())
			if time.Since(began) != want {
				t.Errorf("overlap %t: waited for %v, want %v", overlap, time.Since(began), want)
			}
		})
	}
}

func TestFrontendsDriftApart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		targets := map[string]time.Duration{}
		for name := range 26 {
			targets[string(rune('a'+name))] = 0
		}
		r := startSchedule(t, 20, targets)
		r.round(true, alwaysDue).await(t.Context())

		r.after(0, func() {
			delays, intervals := map[float64]bool{}, map[time.Duration]bool{}
			for target, s := range r.Slots {
				delay, interval := r.starts[target][1], s.Shorten(time.Hour)
				if delay > (20*spreadStep).Seconds() || interval < 45*time.Minute || interval > time.Hour {
					t.Errorf("%s: delayed by %v s, every %v", target, delay, interval)
				}
				delays[delay], intervals[interval] = true, true
			}
			if len(delays) < 2 || len(intervals) < 2 {
				t.Errorf("delays %v, intervals %v", delays, intervals)
			}
		})
	})
}

// firstDue returns the time until the first round in which a run is due, or -1 if none is within two hours.
func firstDue(due func() bool) time.Duration {
	for waited := time.Duration(0); waited <= 2*time.Hour; waited += watchEvery {
		if due() {
			return waited
		}
		time.Sleep(watchEvery)
	}
	return -1
}

// failedState is that of an IMAP service that closes its connections. It stays down in synctest, whose clock is in the past.
func failedState(t *testing.T) backend.State {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	go func() {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			conn.Close()
		}
	}()

	ports := map[backend.Service]int{backend.IMAP: l.Addr().(*net.TCPAddr).Port}
	set := backend.New(backend.Config{Default: backend.Settings{TLS: backend.NoTLS, Ports: ports}})
	set.Probe(t.Context(), "127.0.0.1", backend.IMAP)
	return set.State("127.0.0.1")[0]
}

func TestWhenAServiceIsProbed(t *testing.T) {
	type slot = Slot[repeats]
	down := failedState(t)
	for name, c := range map[string]struct {
		change func(*serviceFacts, *slot)
		want   time.Duration
	}{
		"the lookout":          {func(*serviceFacts, *slot) {}, 2 * time.Second},
		"at first":             {func(f *serviceFacts, s *slot) { f.off, s.Began = true, time.Time{} }, 0},
		"traffic postpones it": {func(f *serviceFacts, _ *slot) { f.HeardAt = time.Now().Add(time.Minute) }, 62 * time.Second},
		"probes are off":       {func(f *serviceFacts, _ *slot) { f.off = true }, -1},
		"down, though off":     {func(f *serviceFacts, _ *slot) { f.off, f.State = true, down }, time.Second},
		"a coordinator":        {func(f *serviceFacts, _ *slot) { f.frontend = false }, 5 * time.Second},
		"an optional service":  {func(f *serviceFacts, _ *slot) { f.Service = backend.Sieve }, 45 * time.Second},
		"slow, after its end":  {func(f *serviceFacts, s *slot) { f.Delay, s.Ended = time.Second, time.Now().Add(time.Second) }, 3 * time.Second},
		"one of 20 frontends": {func(f *serviceFacts, _ *slot) {
			f.roster = &roster{self: "f1", frontends: 20, byService: map[backend.Service][]string{backend.IMAP: {"f2"}}}
		}, 8 * time.Second},
	} {
		synctest.Test(t, func(t *testing.T) {
			f, s := serviceFacts{roster: newRoster("f1", nil), frontend: true}, &slot{Turn: Turn{Began: time.Now(), Pace: 0.8}}
			c.change(&f, s)
			if got := firstDue(func() bool { return serviceDue(endpoint{"be1", f.Service}, f, s) }); got != c.want {
				t.Errorf("%s: after %v, want %v", name, got, c.want)
			}
		})
	}
}

func TestWhenACertificateIsInspected(t *testing.T) {
	type slot = Slot[inspection]
	const routine = 45*time.Minute + watchEvery
	for name, c := range map[string]struct {
		change func(*inspectionFacts, *slot)
		want   time.Duration
	}{
		"routine":               {func(*inspectionFacts, *slot) {}, routine},
		"probes are off":        {func(f *inspectionFacts, _ *slot) { f.off = true }, -1},
		"after a restart":       {func(f *inspectionFacts, s *slot) { f.off, s.Began = true, time.Time{} }, 0},
		"a changed record":      {func(f *inspectionFacts, _ *slot) { f.off, f.revision = true, 1 }, 0},
		"one is under way":      {func(f *inspectionFacts, s *slot) { f.revision, s.Running = 1, 1 }, -1},
		"after a failure":       {func(_ *inspectionFacts, s *slot) { s.State.retry = time.Now().Add(inspectSoon) }, inspectSoon + watchEvery},
		"no result, though off": {func(f *inspectionFacts, s *slot) { f.off, s.State.began = true, time.Time{} }, routine},
		"expiring, though off":  {func(f *inspectionFacts, s *slot) { f.off, s.State.expiry = true, tlsconf.Expiry{At: time.Now()} }, routine},
	} {
		synctest.Test(t, func(t *testing.T) {
			f, s := inspectionFacts{}, &slot{Turn: Turn{Began: time.Now(), Pace: 0.75}, State: inspection{began: time.Now()}}
			c.change(&f, s)
			if got := firstDue(func() bool { return inspectionDue(endpoint{}, f, s) }); got != c.want {
				t.Errorf("%s: after %v, want %v", name, got, c.want)
			}
		})
	}
}
