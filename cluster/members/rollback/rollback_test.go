package rollback

import (
	"testing"

	"github.com/hashicorp/raft"
)

func TestAcks(t *testing.T) {
	t.Parallel()
	var a Detector
	a.note("c2", 3, 10, 7)
	for _, tt := range []struct{ term, want uint64 }{{3, 10}, {4, 7}} {
		if got := a.Floor("c2", tt.term); got != tt.want {
			t.Errorf("term %d: %d, want %d", tt.term, got, tt.want)
		}
	}
	a.note("c2", 4, 8, 8) // the others had cut its log
	if got := a.Floor("c2", 4); got != 8 {
		t.Errorf("in a new term: %d", got)
	}
	a.note("c2", 3, 12, 6) // late
	if got := a.Floor("c2", 4); got != 8 {
		t.Errorf("after a late answer: %d", got)
	}
	if !a.flag("c2", "x") || a.flag("c2", "y") || a.Flagged("c2") != "x" {
		t.Error("it is told once")
	}
	a.Retain([]raft.Server{{ID: "c3"}})
	if a.Floor("c2", 4) != 0 || a.Flagged("c2") != "" {
		t.Error("who does not vote any more is remembered")
	}
}
