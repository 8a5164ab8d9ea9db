package feeder

import (
	"slices"
	"time"

	"murder/internal/csync"
	"murder/internal/feeder/queue"
	"murder/internal/mbox"
)

const (
	// maxAppended limits the report of a barrier during a backlog.
	maxAppended = 256
	// An owner is named as the cause of a late barrier after stalledAfter. After hopelessAfter, its barriers can fail at once.
	stalledAfter, hopelessAfter = 5 * time.Second, 10 * time.Second
)

// waiter is a barrier that has no report yet.
type waiter struct {
	id        uint64
	owners    []mbox.UserID // none for all
	position  uint64
	deadline  time.Time
	delivered bool
	mail      bool // some of it is new mail
}

// addWaiter also adds the entries that the caller's changes should have, because Cyrus only writes to syslog if it cannot log one
// (sync_log.c, sync_log_base). A repeated entry costs nothing while the first still waits.
func (f *feeder) addWaiter(o csync.Order) {
	w := waiter{id: o.ID, position: o.UpTo, deadline: time.Now().Add(o.Limit)}
	for _, s := range o.Stored {
		w.owners, w.delivered = append(w.owners, f.Namespace.SyncOwner(s.Mailbox)), w.delivered || s.Delivered
		w.mail = w.mail || !s.IsChange()
		if e, err := queue.Parse(queue.Line(s, f.Namespace), f.Namespace); err == nil && o.UpTo == 0 {
			f.queue.Add(e, time.Now())
		}
		if s.Change == mbox.ChangeCollections {
			w.owners = append(w.owners, f.queue.OwnersOfNonMail()...)
		}
	}
	if w.position == 0 {
		w.position = f.queue.Position()
	}

	f.queue.Want(w.owners, w.position)
	f.waiters = append(f.waiters, w)
}

// respond reports the barriers that have passed, or are late.
func (f *feeder) respond() {
	if f.garbled {
		f.garbled = false
		f.report(csync.Report{Garbled: true})
	}

	now := time.Now()
	f.queue.Probe(now.Add(-stalledAfter), now)
	stalls := len(f.queue.Stalled(nil, now.Add(-hopelessAfter))) > 0
	f.waiters = slices.DeleteFunc(f.waiters, func(w waiter) bool {
		r, ready := w.result(f.queue, now, stalls)
		if ready {
			f.report(r)
		}
		return ready
	})
}

func (w waiter) result(q *queue.Queue, now time.Time, stalls bool) (r csync.Report, ready bool) {
	r = csync.Report{ID: w.id, Position: w.position}
	if q.Pending(w.owners, w.position) {
		r.Late = now.After(w.deadline) || stalls && w.hopeless(q, now)
		if r.Late {
			r.Stalled = q.Stalled(w.owners, now.Add(-stalledAfter))
		}
		return r, r.Late
	}

	if w.delivered {
		r.Appended = q.Appended(w.position, maxAppended)
	}
	if len(r.Appended) == maxAppended {
		r.Appended, r.More = nil, true
	}
	return r, true
}

// hopeless lets a change that is not mail wait for a backlog, which slows down a user whose changes outrun a lane.
func (w waiter) hopeless(q *queue.Queue, now time.Time) bool {
	stalled := q.Stalled(w.owners, now.Add(-hopelessAfter))
	if w.mail || len(w.owners) == 0 {
		return len(stalled) > 0
	}
	return slices.ContainsFunc(stalled, q.Failing)
}
