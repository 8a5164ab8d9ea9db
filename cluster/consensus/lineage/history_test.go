package lineage

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"murder/fsm"
	"murder/internal/mbox"
)

// A backend creates, renames and deletes at random, and its replica stops at some point. Whatever the history says about the
// replica's names must include the truth.
func TestHistoryNeverMistakesAMailbox(t *testing.T) {
	certain := 0
	for seed := range uint64(2000) {
		r := rand.New(rand.NewPCG(seed, 0))
		backend := map[mbox.Name]int{"a": 1, "b": 2}
		var replica map[mbox.Name]int
		var events []fsm.Event
		var since uint64
		reached := r.IntN(6)
		stopped := reached + r.IntN(6)
		for step := range 12 {
			add := func(kind fsm.EventKind, name mbox.Name, at mbox.Location) {
				events = append(events, fsm.Event{Index: uint64(len(events) + 1), Kind: kind, Name: name, Location: at, Session: fmt.Sprint(step)})
			}
			if step == reached {
				since = uint64(len(events))
			}
			if step == stopped {
				replica = map[mbox.Name]int{}
				for name, id := range backend {
					replica[name] = id
				}
			}
			from, to := mbox.Name('a'+r.Int32N(5)), mbox.Name('a'+r.Int32N(5))
			id := backend[from]
			if id != 0 {
				add(fsm.EventDeleted, from, "")
				delete(backend, from)
			} else {
				id = 10 + step
			}
			if backend[to] == 0 {
				add(fsm.EventReserved, to, "be1!p")
				add(fsm.EventActivated, to, "be1!p")
				backend[to] = id
			}
		}
		var names []mbox.Name
		for name := range replica {
			names = append(names, name)
		}
		slices.Sort(names)
		found := readHistory(slices.Values(events), since).Identify(names)
		for name, id := range replica {
			var now mbox.Name
			for n, other := range backend {
				if other == id {
					now = n
				}
			}
			lives := found[name]
			if len(lives) == 0 && now != name || len(lives) > 0 && !slices.ContainsFunc(lives, func(l *Life) bool { return l.Name == now }) {
				t.Fatalf("seed %d: the replica's %s is now %q, which is not among its %d candidates", seed, name, now, len(lives))
			}
			if len(lives) == 1 {
				certain++
			}
		}
	}
	if certain < 1000 {
		t.Errorf("only %d mailboxes were identified", certain)
	}
}

func TestHistoryKnowsItsGaps(t *testing.T) {
	var events []fsm.Event
	for i := range uint64(fsm.TruncatedNameEvents) {
		events = append(events, fsm.Event{Index: 10 + i, Kind: fsm.EventUpdated, Name: "busy", Location: "be1!p"})
	}
	busy, quiet := mbox.Entry{Name: "busy", Index: 41}, mbox.Entry{Name: "quiet", Index: 41}
	if h := readHistory(slices.Values(events), 5); !h.Incomplete(busy) || h.Incomplete(quiet) {
		t.Errorf("only the name with a full history is in doubt: %v", h.Cut)
	}
	if readHistory(slices.Values(events), 10).Incomplete(busy) {
		t.Error("a history that reaches back far enough is in doubt")
	}
	if h := readHistory(slices.Values(slices.Repeat(events, fsm.TruncatedEvents/fsm.TruncatedNameEvents+1)), 5); !h.Incomplete(quiet) || h.Incomplete(mbox.Entry{Name: "old", Index: 5}) {
		t.Error("with a full history, exactly the records that have changed since are in doubt")
	}
}

func TestFullHistoryNeedsAKnownLag(t *testing.T) {
	events := slices.Repeat([]fsm.Event{{Index: 10, At: 1000, Kind: fsm.EventUpdated, Name: "busy", Location: "be1!p"}}, fsm.TruncatedEvents)
	full := readHistory(slices.Values(events), 0)
	if full.Covers(time.Time{}) || full.Covers(time.Unix(999, 0)) {
		t.Error("a replica that may be older than the history is accepted")
	}
	if !full.Covers(time.Unix(1001, 0)) || !readHistory(slices.Values(events), 5).Covers(time.Time{}) || !readHistory(slices.Values(events[:9]), 0).Covers(time.Time{}) {
		t.Error("a known lag, a stored marker or a complete history is not enough")
	}
}
