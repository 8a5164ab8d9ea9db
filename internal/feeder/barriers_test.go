package feeder

import (
	"testing"
	"time"

	"murder/internal/feeder/queue"
	"murder/internal/mbox"
)

func TestOnlyMailGivesUpOnARunningBacklog(t *testing.T) {
	start := time.Unix(1, 0)
	q := queue.New("marker")
	q.Add(queue.Entry{Line: "MAILBOX user.a", Owners: [2]mbox.UserID{"a", "a"}}, start)
	q.Want(nil, q.Position())
	batch, _ := q.Next(start)

	now := start.Add(2 * hopelessAfter)
	late := func(mail bool) bool {
		w := waiter{owners: batch.Owners, position: q.Position(), deadline: now.Add(time.Minute), mail: mail}
		r, _ := w.result(q, now, true)
		return r.Late
	}
	if !late(true) || late(false) {
		t.Errorf("while the batch runs: late is %v for mail, and %v for a change", late(true), late(false))
	}

	q.Finish(batch, false, now)
	batch, _ = q.Next(now)
	q.Finish(batch, false, now)
	if !late(false) {
		t.Error("a change waits for batches that keep failing")
	}
}
