package pairhistory

import (
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"testing"
	"time"

	"murder/cluster/admin"
	"murder/cluster/pairs/pairstatus"
	"murder/cluster/pairs/supervisor"
	"murder/fsm"
)

var noon = time.Date(2026, 6, 1, 12, 0, 0, 0, time.UTC)

func minute(backend string, ago int, state admin.PairState, lag int32) []admin.PairHistory {
	return []admin.PairHistory{{Backend: backend, Start: noon.Add(-time.Duration(ago) * time.Minute),
		States: []admin.PairState{state}, LagSeconds: []int32{lag}}}
}

func TestMergeKeepsTheWorstAndTheGaps(t *testing.T) {
	got := merge(noon.Add(59*time.Second), func(string) string { return "be1r" },
		minute("be1", 2, admin.PairNoReplica, admin.LagUnknown), minute("be1", 2, admin.PairProtected, 7),
		minute("be1r", 0, admin.PairProtected, 0))

	states := []admin.PairState{admin.PairNoReplica, admin.PairUnknown, admin.PairProtected}
	if len(got) != 1 || !slices.Equal(got[0].States[minutes-3:], states) ||
		!slices.Equal(got[0].LagSeconds[minutes-3:], []int32{7, admin.LagUnknown, 0}) {
		t.Errorf("got %v", got)
	}
}

func TestMergeKeepsOneDay(t *testing.T) {
	for ago, want := range map[int]int{-1: 0, 0: 1, minutes - 1: 1, minutes: 0, 1e8: 0, -1e8: 0} {
		if got := merge(noon, sameOwner, minute("be1", ago, admin.PairProtected, 1)); len(got) != want {
			t.Errorf("a sample from %d minutes ago leaves %d histories", ago, len(got))
		}
	}
}

// The parts have invalid states and lists of unequal length, as a corrupt file might.
func TestMergeIgnoresOrderAndRepetition(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	part := func() []admin.PairHistory {
		p := minute(fmt.Sprint("be", r.IntN(2)), r.IntN(2000)-100, admin.PairProtected, 1)
		for range r.IntN(2000) {
			p[0].States = append(p[0].States, admin.PairState(r.IntN(12)-2))
		}
		for range r.IntN(2000) {
			p[0].LagSeconds = append(p[0].LagSeconds, r.Int32N(2*maxSeconds)-1000)
		}
		return p
	}

	for round := range 20 {
		a, b, c := part(), part(), part()
		direct := merge(noon, sameOwner, a, b, c)
		if !reflect.DeepEqual(direct, merge(noon, sameOwner, merge(noon, sameOwner, c, b), merge(noon, sameOwner, b, a))) {
			t.Fatalf("round %d: the order matters", round)
		}
		for _, h := range direct {
			if slices.Min(h.States) < admin.PairUnknown || slices.Max(h.States) > admin.PairUnreachable {
				t.Fatalf("round %d: invalid states in %v", round, h.States)
			}
		}
	}
}

func TestLargestHistoryFitsItsFile(t *testing.T) {
	var parts []admin.PairHistory
	for i := range maxPairs + 1 {
		parts = append(parts, admin.PairHistory{Backend: fmt.Sprintf("%0255d", i), Start: noon.Add(-24 * time.Hour),
			States:     slices.Repeat([]admin.PairState{admin.PairNoReplica}, 2*minutes),
			LagSeconds: slices.Repeat([]int32{math.MaxInt32}, 2*minutes)})
	}
	all, path := merge(noon, sameOwner, parts), filepath.Join(t.TempDir(), "history")
	if err := save(path, all[:1]); err != nil {
		t.Fatal(err)
	}
	if one, _ := os.ReadFile(path); len(all) != maxPairs || len(one)*maxPairs > maxFileSize {
		t.Errorf("%d histories of %d bytes", len(all), len(one))
	}
	if got, err := load(path); err != nil || !reflect.DeepEqual(got, all[:1]) {
		t.Errorf("loaded %v, %v", got, err)
	}

	if err := os.Truncate(path, 2000); err != nil {
		t.Fatal(err)
	}
	if got, err := load(path); err == nil || got != nil {
		t.Errorf("a truncated file gives %d histories, %v", len(got), err)
	}
}

func TestSample(t *testing.T) {
	current := &supervisor.Lag{Seconds: 3, Reached: noon}
	for _, c := range []struct {
		status pairstatus.Status
		state  admin.PairState
		lag    int32
	}{
		{pairstatus.Status{}, admin.PairUnknown, -1},
		{pairstatus.Status{Redundancy: "measuring", Sync: fsm.SyncRequire, Deferring: true}, admin.PairUnknown, -1},
		{pairstatus.Status{Redundancy: "ok", Lag: current, Sync: fsm.SyncPrefer, Protected: true}, admin.PairProtected, 3},
		{pairstatus.Status{Redundancy: "ok", Lag: current}, admin.PairAsynchronous, 3},
		{pairstatus.Status{Redundancy: "ok", Lag: current, Sync: fsm.SyncPrefer}, admin.PairUnprotected, 3},
		{pairstatus.Status{Redundancy: "lost", Lag: &supervisor.Lag{Reached: noon, ReplicaError: "down"}}, admin.PairNoReplica, -1},
		{pairstatus.Status{Redundancy: "lost", Sync: fsm.SyncRequire, Deferring: true}, admin.PairDeferring, -1},
		{pairstatus.Status{Redundancy: "ok", Lag: &supervisor.Lag{Reached: noon, BackendError: "down"}}, admin.PairUnreachable, -1},
	} {
		c.status.Backend, c.status.State = "be1", pairstatus.StateActive
		replaced := pairstatus.Status{Backend: "old", State: pairstatus.StateFenced}
		got := sample(noon, func(string) string { return "be1" }, []pairstatus.Status{replaced, c.status})
		if !reflect.DeepEqual(got, minute("be1", 0, c.state, c.lag)) {
			t.Errorf("%+v gives %v", c.status, got)
		}
	}
}
