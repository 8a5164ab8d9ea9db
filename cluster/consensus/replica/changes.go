package replica

import (
	"context"
	"slices"
	"sort"
	"unsafe"

	"murder/internal/mbox"
)

// What is kept for followers of the change feed, and how much of it one is given at a time, in changes and
// in octets: an ACL may be long.
const (
	maxChanges       = 64 << 10
	maxChangeOctets  = 32 << 20
	changesAtATime   = 4096
	changeOctetsOnce = 1 << 20
)

func octetsOf(c *mbox.Change) int {
	return int(unsafe.Sizeof(*c)) + len(c.Name) + len(c.Location) + len(c.ACL) + len(c.Old)
}

type appliedChange struct {
	at uint64 // index at which a follower of the feed sees it
	mbox.Change
}

// append keeps changes for the feed, and when they are twice too many forgets the oldest: whole indexes only.
func (r *Replica) append(changes []appliedChange) {
	r.changes = append(r.changes, changes...)
	for i := range changes {
		r.octets += octetsOf(&changes[i].Change)
	}
	if len(r.changes) <= 2*maxChanges && r.octets <= 2*maxChangeOctets {
		return
	}
	over := 0
	for over < len(r.changes) && (len(r.changes)-over > maxChanges || r.octets > maxChangeOctets || r.changes[over].at == r.floor) {
		r.floor = r.changes[over].at
		r.octets -= octetsOf(&r.changes[over].Change)
		over++
	}
	r.changes = slices.Delete(r.changes, 0, over)
}

// Since returns changes after an index, oldest first, and the index that they lead to. It waits until
// there is something; with a bounded number of changes at a time.
func (r *Replica) Since(ctx context.Context, after uint64) ([]mbox.Change, uint64, error) {
	for {
		r.mu.Lock()
		if after < r.floor {
			r.mu.Unlock()
			return nil, 0, mbox.ErrLagged
		}
		if r.index > after {
			first := sort.Search(len(r.changes), func(i int) bool { return r.changes[i].at > after })
			end, to := first, r.index
			for octets := 0; end < len(r.changes); end++ {
				over := end-first >= changesAtATime || octets >= changeOctetsOnce
				if over && r.changes[end].at != r.changes[end-1].at {
					to = r.changes[end-1].at
					break
				}
				octets += octetsOf(&r.changes[end].Change)
			}
			out := make([]mbox.Change, 0, end-first)
			for _, c := range r.changes[first:end] {
				out = append(out, c.Change)
			}
			r.mu.Unlock()
			return out, to, nil
		}
		moved := r.moved
		r.mu.Unlock()
		select {
		case <-moved:
		case <-ctx.Done():
			return nil, 0, ctx.Err()
		}
	}
}
