package storage

import (
	"testing"

	"github.com/hashicorp/raft"
)

func TestRecentLog(t *testing.T) {
	t.Parallel()
	applied := uint64(0)
	l := newLearnerLog(func() uint64 { return applied })
	add := func(from, to uint64) (first, last uint64) {
		for i := from; i <= to; i++ {
			if err := l.StoreLog(&raft.Log{Index: i}); err != nil {
				t.Fatal(err)
			}
		}
		first, _ = l.FirstIndex()
		last, _ = l.LastIndex()
		return first, last
	}
	if first, last := add(1, 1000); first != 1 || last != 1000 {
		t.Errorf("nothing is applied, and the log goes from %d to %d", first, last)
	}
	applied = 900
	if first, last := add(1001, 1001); first != 900-LearnerTrailing+1 || last != 1001 {
		t.Errorf("the log has entries %d to %d", first, last)
	}
	applied = 5000 // a snapshot has overtaken the log
	if first, last := add(1002, 1002); first != 1002-LearnerTrailing+1 || last != 1002 {
		t.Errorf("the log has entries %d to %d", first, last)
	}
}
