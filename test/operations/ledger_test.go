package operations

import (
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"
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

func (l *ledger) newNumber() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.ids++
	return l.ids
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
	notMoved   []copyOf // the originals of acknowledged MOVEs
	duplicates []copyOf
}

// compare takes the number of times that each message was found. The writers must have stopped.
func (l *ledger) compare(found map[copyOf]int) audit {
	a := audit{byKind: map[string]int{}}
	for c, r := range l.receipts {
		a.byKind[r.kind]++
		if found[c]+found[copyOf{c.id, r.movingTo}] == 0 {
			a.lost = append(a.lost, c)
		}
		if original := (copyOf{c.id, r.movedFrom}); found[original] > 0 {
			a.notMoved = append(a.notMoved, original)
		}
	}

	for c, count := range found { // only an MTA sends a message again
		if count > 1 {
			a.duplicates = append(a.duplicates, c)
		}
	}
	return a
}

func (a audit) String() string {
	total := 0
	for _, count := range a.byKind {
		total += count
	}
	return fmt.Sprintf("%d acknowledged, %d lost, %d duplicates; by kind: %v", total, len(a.lost), len(a.duplicates), a.byKind)
}

func TestLedgerFollowsAMove(t *testing.T) {
	source, target := copyOf{"w1", place{"ann", "Source"}}, copyOf{"w1", place{"cat", "Moved"}}
	for _, c := range []struct {
		acknowledged               bool
		found                      map[copyOf]int
		lost, notMoved, duplicates []copyOf
	}{
		{false, map[copyOf]int{source: 1}, nil, nil, nil},
		{false, map[copyOf]int{target: 1}, nil, nil, nil},
		{false, map[copyOf]int{source: 1, target: 1}, nil, nil, nil},
		{false, nil, []copyOf{source}, nil, nil},
		{true, map[copyOf]int{target: 1}, nil, nil, nil},
		{true, map[copyOf]int{source: 1, target: 2}, nil, []copyOf{source}, []copyOf{target}},
		{true, map[copyOf]int{source: 1}, []copyOf{target}, []copyOf{source}, nil},
	} {
		l := newLedger()
		l.record(source, receipt{movingTo: target.at})
		if c.acknowledged {
			l.record(target, receipt{movedFrom: source.at})
		}

		got := l.compare(c.found)
		if !slices.Equal(got.lost, c.lost) || !slices.Equal(got.notMoved, c.notMoved) || !slices.Equal(got.duplicates, c.duplicates) {
			t.Errorf("%+v: %+v", c, got)
		}
	}
}

// receivedField is that of Postfix. It is the same in each retry.
func receivedField(id string, at time.Time) string {
	return fmt.Sprintf("Received: from sender.example.org (sender.example.org [192.0.2.1])\r\n"+
		"\tby mta.rig.test (Postfix) with ESMTP id 4Q%08X;\r\n\t%s\r\n", id, at.Format(time.RFC1123Z))
}
