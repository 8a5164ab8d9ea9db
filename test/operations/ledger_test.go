package operations

import (
	"fmt"
	"slices"
	"sync"
	"testing"
)

// place is a folder of a user.
type place struct{ user, folder string }

// copyOf is a message in a place.
type copyOf struct {
	id string
	at place
}

// receipt is the acknowledgement of a write.
type receipt struct {
	kind string
	// movingTo is set during a MOVE, and stays so if that fails. The message may then be in either place.
	movingTo  place
	movedFrom place
}

// ledger has what the writers were told.
type ledger struct {
	mu       sync.Mutex
	ids      int
	receipts map[copyOf]receipt
	bounces  []string
}

func newLedger() *ledger { return &ledger{receipts: map[copyOf]receipt{}} }

func (l *ledger) newID() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.ids++
	return fmt.Sprint("w", l.ids)
}

func (l *ledger) record(c copyOf, r receipt) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.receipts, copyOf{c.id, r.movedFrom})
	l.receipts[c] = r
}

func (l *ledger) recordBounce(reply string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.bounces = append(l.bounces, reply)
}

// audit is the difference between a ledger and the mailboxes.
type audit struct {
	byKind     map[string]int // acknowledged messages
	lost       []copyOf
	duplicates int
}

// compare takes the number of times that each message was found. The writers must have stopped.
func (l *ledger) compare(found map[copyOf]int) audit {
	a := audit{byKind: map[string]int{}}
	for c, r := range l.receipts {
		a.byKind[r.kind]++
		count := found[c] + found[copyOf{c.id, r.movingTo}]
		if count == 0 {
			a.lost = append(a.lost, c)
			continue
		}
		a.duplicates += count - 1 + found[copyOf{c.id, r.movedFrom}]
	}
	return a
}

func (a audit) String() string {
	total := 0
	for _, count := range a.byKind {
		total += count
	}
	return fmt.Sprintf("%d acknowledged, %d lost, %d duplicates; by kind: %v", total, len(a.lost), a.duplicates, a.byKind)
}

func TestLedgerFollowsAMove(t *testing.T) {
	source, target := copyOf{"w1", place{"ann", "Source"}}, copyOf{"w1", place{"cat", "Moved"}}
	for _, c := range []struct {
		acknowledged bool
		found        map[copyOf]int
		lost         []copyOf
		duplicates   int
	}{
		{false, map[copyOf]int{source: 1}, nil, 0},
		{false, map[copyOf]int{target: 1}, nil, 0},
		{false, map[copyOf]int{source: 1, target: 1}, nil, 1},
		{false, nil, []copyOf{source}, 0},
		{true, map[copyOf]int{target: 1}, nil, 0},
		{true, map[copyOf]int{source: 1, target: 2}, nil, 2},
		{true, map[copyOf]int{source: 1}, []copyOf{target}, 0},
	} {
		l := newLedger()
		l.record(source, receipt{movingTo: target.at})
		if c.acknowledged {
			l.record(target, receipt{movedFrom: source.at})
		}

		if got := l.compare(c.found); !slices.Equal(got.lost, c.lost) || got.duplicates != c.duplicates {
			t.Errorf("%+v: lost %v, %d duplicates", c, got.lost, got.duplicates)
		}
	}
}
