package election

import (
	"testing"
	"time"
)

// Of two voters one comes before the other, whoever looks: the one with the longer log that may stand in.
func TestWhoStandsIn(t *testing.T) {
	t.Parallel()
	inOrder := []voterLog{{"c3", 4, 10, false, false}, {"a1", 4, 10, false, true}, {"c1", 4, 9, false, false}, {"c2", 4, 9, false, false},
		{"c4", 3, 99, false, false}, {"c5", 5, 100, true, false}, {"c0", 4, 100, true, false}}
	for i, a := range inOrder {
		for j, b := range inOrder {
			if a.before(b) != (i < j) {
				t.Errorf("%+v before %+v: %v", a, b, a.before(b))
			}
		}
	}
}

// Who has let another stand in does not do so itself, and the other way round.
func TestYield(t *testing.T) {
	t.Parallel()
	now := time.Now()
	var a, b yielding
	if !a.to(now, 2) || a.stand(now, 2) || !a.stand(now.Add(standInStep), 2) {
		t.Error("one that has yielded stands in")
	}
	if !b.stand(now, 2) || b.to(now, 3) || !b.to(now.Add(standInStep), 3) {
		t.Error("one that stands in yields")
	}
	if b.to(now.Add(time.Second), 2) {
		t.Error("one that has stood in yields before it has stored its new term")
	}
}
