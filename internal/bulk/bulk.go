// Package bulk sizes the parts of bulk work on a synchronous backend.
//
// One sync_client replicates all of a backend's changes in order, so a delivery waits for everything that was stored before it.
// Bulk work therefore stores one part, waits for the replica, and only then stores the next.
package bulk

import (
	"cmp"
	"time"
)

const (
	// perMessage is the work of indexing a message, as the number of bytes that take as long.
	perMessage = 16 << 10

	minPart, firstPart, maxPart = 512 << 10, 2 << 20, 32 << 20

	// A part should take minTime, or up to maxTime if even small ones take long, as with a distant replica. Deliveries that
	// wait over a second can be deferred.
	minTime, maxTime = 500 * time.Millisecond, 800 * time.Millisecond
)

// Cost estimates the work of replicating a message.
func Cost(size int64) int64 { return size + perMessage }

// Sizer adapts the parts of one job to the replica's speed. Its zero value is ready for use.
type Sizer struct {
	limit    int64
	quickest time.Duration
}

// Limit returns the cost at which the next part is full.
func (s *Sizer) Limit() int64 { return cmp.Or(s.limit, firstPart) }

// Record takes the cost of a part, and how long it took.
func (s *Sizer) Record(cost int64, took time.Duration) {
	took = max(took, time.Millisecond)
	s.quickest = min(cmp.Or(s.quickest, took), took)
	wanted := min(max(2*s.quickest, minTime), maxTime)

	fitting := int64(float64(cost) * wanted.Seconds() / took.Seconds())
	s.limit = max(minPart, min(fitting, 4*s.Limit(), maxPart))
}
