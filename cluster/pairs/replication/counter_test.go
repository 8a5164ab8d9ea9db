package replication

import (
	"errors"
	"maps"
	"slices"
	"testing"
	"time"

	"murder/cluster/pairs/relay"
	"murder/fsm"
)

func startCounting(t *testing.T, m *cyrusModel) *Pair {
	p := m.start(t)
	wantSuccess(t, p.Host.Propose(t.Context(), fsm.SetClusterVersion{Version: fsm.Version6}))
	_, err := p.Sync(t.Context())
	wantSuccess(t, err)
	return p
}

func (m *cyrusModel) backendCounter() (n int64) {
	m.with(func() { n = relay.Counter("be1", slices.Collect(maps.Keys(m.subs["be1"]))...) })
	return n
}

func TestCounterCostsNoWrite(t *testing.T) {
	for _, m := range []*cyrusModel{{}, {synchronous: true}} {
		p := startCounting(t, m)
		before := m.backendCounter()
		m.with(func() { m.log, m.writes = append(m.log, mail), 0 })
		_, err := p.Sync(t.Context())
		wantSuccess(t, err)

		after := m.backendCounter()
		m.with(func() {
			if after <= before || m.writes != 2 || !m.delivered || len(m.subs["be1"]) != 1 {
				t.Errorf("from %d to %d in %d writes; delivered: %v; left: %v", before, after, m.writes, m.delivered, m.subs["be1"])
			}
		})
	}
}

func TestCounterNeverFalls(t *testing.T) {
	m := new(cyrusModel)
	p := startCounting(t, m)
	before := m.backendCounter()
	m.with(func() { m.stopped = true })
	for _, jump := range []time.Duration{-time.Hour, 2 * abandonedAfter} {
		p.Host.Now = func() time.Time { return time.Now().Add(jump) }
		if _, err := p.SyncWithin(t.Context(), 30*time.Millisecond); !errors.Is(err, ErrBehind) {
			t.Fatalf("got %v, want ErrBehind", err)
		}
	}
	p.Close()

	if after := m.backendCounter(); after < before {
		t.Errorf("the counter has fallen from %d to %d", before, after)
	}
}

func TestNoCountingOnARestoredBackend(t *testing.T) {
	m := new(cyrusModel)
	p := startCounting(t, m)
	var backup map[string]bool
	m.with(func() { backup = maps.Clone(m.subs["be1"]) })
	old := m.backendCounter()
	_, err := p.Sync(t.Context())
	wantSuccess(t, err)

	backup[relay.CounterMarker("be2", 2*old, "x")] = true // of the other direction
	m.with(func() { m.subs["be1"] = backup })
	_, err = p.Sync(t.Context())
	if !errors.Is(err, relay.ErrRestored) || m.backendCounter() != old {
		t.Fatalf("got %v, and the counter %d in place of %d", err, m.backendCounter(), old)
	}

	wantSuccess(t, p.resetCounter(t.Context()))
	_, err = p.Sync(t.Context())
	wantSuccess(t, err)
}
