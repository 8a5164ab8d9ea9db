package replication

import (
	"cmp"
	"time"
)

// closure is a period in which a backend has opened no mailbox, and so has stored no mail. Markers can stall in it, which
// hides nothing. Unlike the wait of an automatic failover, it outlasts an election, a failed test and the backend's death.
type closure struct{ since, confirmed time.Time }

// sinceAt returns its start, or zero if the backend may have worked unobserved by the time it was seen.
func (c closure) sinceAt(seen time.Time) time.Time {
	if seen.Sub(c.confirmed) > MaxUnobserved {
		return time.Time{}
	}
	return c.since
}

// after adds the result of a test.
func (c closure) after(opensNothing bool, now time.Time) closure {
	if !opensNothing {
		return closure{}
	}
	return closure{cmp.Or(c.sinceAt(now), now), now}
}

func (w *watcher) recordClosure(opensNothing bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	before := w.closure.since
	w.closure = w.closure.after(opensNothing, w.host.Now())
	if !w.closure.since.Equal(before) {
		w.storeSoon()
	}
}

// pointToStore adds the closure to the point.
func (w *watcher) pointToStore() Point {
	w.mu.Lock()
	defer w.mu.Unlock()
	p := w.point
	p.Closed = w.closure.sinceAt(p.Seen)
	return p
}
