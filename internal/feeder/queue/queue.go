// Package queue decides which entries of a sync log are replicated when, and together with which others. It does no I/O.
//
// Entries are grouped by owner: a user, or "" for all shared mailboxes and the server. An owner is in one batch at a time, so
// its changes keep their order, and a slow one occupies one lane. An entry stays until a batch has confirmed it.
package queue

import (
	"cmp"
	"slices"
	"time"

	"murder/internal/mbox"
)

const (
	// maxBatches is how many may run at a time.
	maxBatches = 16
	// A backlog and failing owners leave lanes for the changes that clients wait for.
	maxBackground, maxRetries = 8, 4
	// More than maxStalled owners have a common cause even while other batches succeed, as flags do on a full disk.
	maxStalled = 32
	// settleTime lets a command log all its entries. The last one of a COPY saves the upload (index.c, index_copy).
	settleTime = 50 * time.Millisecond

	minBackoff, maxBackoff = 250 * time.Millisecond, 8 * time.Second
)

// item is an entry with its position, which counts from 1.
type item struct {
	Entry
	position  uint64
	added     time.Time
	confirmed bool
}

type owner struct {
	items  []*item           // oldest first; never empty
	latest map[string]uint64 // the position of each line

	wanted  uint64 // a barrier waits for the items up to here, or 0
	running uint64 // the end of its batch, or 0

	failures int
	retryAt  time.Time
}

// Batch is the work of one lane.
type Batch struct {
	Owners []mbox.UserID // sorted
	Lines  []string
	Retry  bool // the previous attempt has failed

	end        uint64
	began      time.Time
	background bool
}

// Queue has the unconfirmed entries. It is not safe for concurrent use.
type Queue struct {
	ordered mbox.UserID

	position  uint64
	items     []*item // oldest first; the first one is not confirmed
	confirmed int     // among those
	owners    map[mbox.UserID]*owner
	urgent    []mbox.UserID // those that are wanted
	dueUpTo   uint64
	attempted map[mbox.UserID]time.Time // when the first batch began that is not confirmed
	succeeded time.Time                 // when the latest successful batch began

	running, background, retries int
}

// New returns an empty queue. Each entry of the owner ordered waits for all earlier ones.
func New(ordered mbox.UserID) *Queue {
	return &Queue{ordered: ordered, owners: map[mbox.UserID]*owner{}, attempted: map[mbox.UserID]time.Time{}}
}

// Position returns that of the latest entry.
func (q *Queue) Position() uint64 { return q.position }

// Full reports whether no further batch may begin.
func (q *Queue) Full() bool { return q.running == maxBatches }

// Add appends an entry, unless the same one is still waiting for its batch.
func (q *Queue) Add(e Entry, now time.Time) {
	ordered := e.Owners[0] == q.ordered
	if o := q.owners[e.Owners[0]]; o != nil && o.latest[e.Line] > o.running && !ordered {
		return
	}

	q.position++
	it := &item{Entry: e, position: q.position, added: now}
	q.items = append(q.items, it)
	for _, id := range slices.Compact(e.Owners[:]) {
		if q.owners[id] == nil {
			q.owners[id] = &owner{latest: map[string]uint64{}}
		}
		o := q.owners[id]
		o.items, o.latest[e.Line] = append(o.items, it), it.position
	}

	if ordered {
		q.dueUpTo = q.position
	}
}

// Want makes some owners' entries due at once, up to a position. No owners means all.
func (q *Queue) Want(owners []mbox.UserID, upTo uint64) {
	if len(owners) == 0 {
		q.dueUpTo = max(q.dueUpTo, upTo)
	}

	for _, id := range owners {
		o := q.owners[id]
		if o == nil || o.items[0].position > upTo {
			continue
		}
		if o.wanted == 0 {
			q.urgent = append(q.urgent, id)
		}
		o.wanted = max(o.wanted, upTo)
	}
}

// Next returns a batch that should begin now. The caller must pass it to Finish.
func (q *Queue) Next(now time.Time) (Batch, bool) {
	tried := map[mbox.UserID]bool{}
	for _, it := range q.items {
		due := it.position <= q.dueUpTo || now.Sub(it.added) >= settleTime
		if !due || q.background == maxBackground || q.Full() {
			break
		}
		if !it.confirmed && !tried[it.Owners[0]] {
			if b, ok := q.plan(it.Owners[0], now, tried); ok {
				b.background = !b.Retry
				return q.begin(b, now), true
			}
		}
	}

	for _, id := range q.urgent {
		if !q.Full() && !tried[id] {
			if b, ok := q.plan(id, now, tried); ok {
				return q.begin(b, now), true
			}
		}
	}
	return Batch{}, false
}

// plan returns the batch of an owner and of all that are joined to it. It marks them, so that a caller tries them only once.
func (q *Queue) plan(first mbox.UserID, now time.Time, tried map[mbox.UserID]bool) (b Batch, ok bool) {
	if q.owners[first].running != 0 {
		return b, false
	}

	b.Owners, b.end, tried[first], ok = []mbox.UserID{first}, q.position, true, true
	for i := 0; i < len(b.Owners); i++ {
		o := q.owners[b.Owners[i]]
		ok, b.Retry = ok && o.running == 0 && !now.Before(o.retryAt), b.Retry || o.failures > 0
		for _, it := range o.items {
			for _, id := range it.Owners {
				if !tried[id] {
					b.Owners, tried[id] = append(b.Owners, id), true
				}
			}
		}
	}

	if first == q.ordered && len(b.Owners) == 1 {
		b.end = q.orderedEnd()
	}
	return b, ok && b.end > 0 && (!b.Retry || q.retries < maxRetries)
}

// orderedEnd returns the last entry before the oldest one of another owner, or 0.
func (q *Queue) orderedEnd() (end uint64) {
	for _, it := range q.items {
		if !it.confirmed && it.Owners[0] != q.ordered {
			break
		}
		end = it.position
	}
	return end
}

func (q *Queue) begin(b Batch, now time.Time) Batch {
	slices.Sort(b.Owners)
	b.began = now
	var items []*item
	for _, id := range b.Owners {
		o := q.owners[id]
		o.running, items = b.end, append(items, o.items...)
		if q.attempted[id].IsZero() {
			q.attempted[id] = now
		}
	}

	slices.SortFunc(items, func(a, b *item) int { return cmp.Compare(a.position, b.position) })
	var rest []string
	for _, it := range slices.Compact(items) {
		switch {
		case it.position > b.end:
		case it.Appended != "": // first, so that the replica gets a moved message before it expunges the original
			b.Lines = append(b.Lines, it.Line)
		case b.Retry && it.Alone != "":
			rest = append(rest, it.Alone)
		default:
			rest = append(rest, it.Line)
		}
	}
	b.Lines = append(b.Lines, rest...)

	q.count(b, 1)
	return b
}

func (q *Queue) count(b Batch, n int) {
	q.running += n
	if b.background {
		q.background += n
	}
	if b.Retry {
		q.retries += n
	}
}

// Finish ends a batch. The caller must first add all that has been logged since.
func (q *Queue) Finish(b Batch, succeeded bool, now time.Time) {
	q.count(b, -1)
	if succeeded && b.began.After(q.succeeded) {
		q.succeeded = b.began
	}

	var items []*item
	for _, id := range b.Owners {
		items = append(items, q.owners[id].items...)
	}
	end := unskipped(items, b.end)

	for _, id := range b.Owners {
		o := q.owners[id]
		o.running = 0
		switch {
		case succeeded && o.items[0].position <= end:
			q.confirm(id, end)
		case !succeeded && end == b.end:
			o.failures++
			o.retryAt = now.Add(backoff(o.failures))
		}
	}

	for len(q.items) > 0 && q.items[0].confirmed {
		q.items, q.confirmed = q.items[1:], q.confirmed-1
	}
	if q.confirmed > len(q.items)/2 {
		q.items, q.confirmed = slices.DeleteFunc(q.items, func(it *item) bool { return it.confirmed }), 0
	}
}

// unskipped returns up to where a batch has certainly been replicated. Cyrus reports success for a mailbox that it has skipped because
// of a later rename (sync_support.c, find_reserve_all). Other renames must not count, or a user who keeps renaming is never confirmed.
func unskipped(items []*item, end uint64) uint64 {
	var names []string
	earlier := map[string][]string{}
	for _, it := range items {
		if it.Renames && it.position > end {
			names = append(names, it.Names[0])
		} else if it.Renames {
			earlier[it.Names[1]] = append(earlier[it.Names[1]], it.Names[0])
		}
	}

	skipped := map[string]bool{}
	for i := 0; i < len(names); i++ {
		if !skipped[names[i]] {
			skipped[names[i]], names = true, append(names, earlier[names[i]]...)
		}
	}

	for _, it := range items {
		if skipped[it.Names[0]] || skipped[it.Names[1]] || it.Whole && len(skipped) > 0 {
			end = min(end, it.position-1)
		}
	}
	return end
}

// backoff is zero after one failure, which is normal when a mailbox changes during its replication.
func backoff(failures int) time.Duration {
	if failures < 2 {
		return 0
	}
	return min(minBackoff<<min(failures-2, 8), maxBackoff)
}

func (q *Queue) confirm(id mbox.UserID, end uint64) {
	o := q.owners[id]
	for len(o.items) > 0 && o.items[0].position <= end {
		it := o.items[0]
		if !it.confirmed { // by its other owner
			it.confirmed, q.confirmed = true, q.confirmed+1
		}
		if o.latest[it.Line] == it.position {
			delete(o.latest, it.Line)
		}
		o.items = o.items[1:]
	}

	o.failures = 0
	delete(q.attempted, id)
	if o.wanted > 0 && (len(o.items) == 0 || o.items[0].position > o.wanted) {
		o.wanted, q.urgent = 0, slices.DeleteFunc(q.urgent, func(u mbox.UserID) bool { return u == id })
	}
	if len(o.items) == 0 {
		delete(q.owners, id)
	}
}
