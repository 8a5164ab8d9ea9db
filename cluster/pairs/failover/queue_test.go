package failover

import (
	"slices"
	"testing"
	"time"

	"murder/internal/mbox"
)

func TestQueuePutsWaitingUsersFirst(t *testing.T) {
	q := newUserQueue([]mbox.Entry{{Name: "DELETED.user.ann.x.5F000000"}, {Name: "sales"}, {Name: "user.ann"}, {Name: "user.bob"},
		{Name: "user.cat"}, {Name: "user.cat.Sent"}})
	ann := q.next()
	if len(ann) != 2 || q.awaited(ann) {
		t.Fatalf("the first user: %v", ann)
	}

	absent := q.expedite([]mbox.Name{"user.cat", "user.ann", "user.unknown", "user.cat"})
	if len(absent) != 1 || absent[0] != "user.unknown" {
		t.Errorf("%v will not switch", absent)
	}
	if !q.awaited(ann) {
		t.Error("a prepared user would wait for a full batch")
	}
	var order []mbox.Name
	for user := q.next(); user != nil; user = q.next() {
		for _, e := range user {
			order = append(order, e.Name)
		}
	}
	if want := []mbox.Name{"user.cat", "user.cat.Sent", "sales", "user.bob"}; !slices.Equal(order, want) {
		t.Errorf("got %v, want %v", order, want)
	}
}

func TestClientsDoNotWaitForAStuckFailover(t *testing.T) {
	var w waiters
	began := time.Now()
	for _, step := range []struct {
		what  string
		after time.Duration
		state progress
		want  bool
	}{
		{"begun", 0, progress{1, 50}, true},
		{"stuck", stuckAfter, progress{1, 50}, false},
		{"repeated", 2 * stuckAfter, progress{2, 50}, true},
		{"switching", 4 * stuckAfter, progress{2, 40}, true},
	} {
		if got := w.advances(step.state, began.Add(step.after)); got != step.want {
			t.Errorf("%s: clients wait: %v", step.what, got)
		}
	}
}
