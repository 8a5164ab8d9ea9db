package replica

import (
	"container/heap"
	"context"
)

// wake is called with mu held after index has moved.
func (r *Replica) wake() {
	for len(r.waiters) > 0 && r.waiters[0].index <= r.index {
		close(heap.Pop(&r.waiters).(*waiter).done)
	}
	close(r.moved)
	r.moved = make(chan struct{})
}

// process notes that everything up to an entry has been applied and published.
func (r *Replica) process(index uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if index > r.processed {
		r.processed = index
		r.wake()
	}
}

// WaitProcessed returns when every entry up to index that comes here at all has been applied, and the
// index that another copy must have reached to show the same. Entries that change nothing do not count:
// no other node needs to wait for them.
func (r *Replica) WaitProcessed(ctx context.Context, index uint64) (settled uint64, err error) {
	for {
		r.mu.Lock()
		reached, settled, moved := r.processed >= index, r.settled, r.moved
		r.mu.Unlock()
		if reached {
			return settled, nil
		}
		select {
		case <-moved:
		case <-ctx.Done():
			return 0, ctx.Err()
		}
	}
}

// Applied returns the index of the copy and a channel that is closed when it moves.
func (r *Replica) Applied() (uint64, <-chan struct{}) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.index, r.moved
}

// Wait returns when the copy has reached index.
func (r *Replica) Wait(ctx context.Context, index uint64) error {
	r.mu.Lock()
	if r.index >= index {
		r.mu.Unlock()
		return nil
	}
	w := &waiter{index: index, done: make(chan struct{})}
	heap.Push(&r.waiters, w)
	r.mu.Unlock()
	select {
	case <-w.done:
		return nil
	case <-ctx.Done():
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if w.at >= 0 {
		heap.Remove(&r.waiters, w.at)
	}
	return ctx.Err()
}

// waiter waits for an index; waiterHeap has the lowest first.
type waiter struct {
	index uint64
	done  chan struct{}
	at    int // place in the heap, -1 outside
}

type waiterHeap []*waiter

func (h waiterHeap) Len() int { return len(h) }

func (h waiterHeap) Less(i, j int) bool { return h[i].index < h[j].index }

func (h waiterHeap) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].at, h[j].at = i, j
}

func (h *waiterHeap) Push(x any) {
	w := x.(*waiter)
	w.at = len(*h)
	*h = append(*h, w)
}

func (h *waiterHeap) Pop() any {
	old := *h
	w := old[len(old)-1]
	old[len(old)-1] = nil
	*h = old[:len(old)-1]
	w.at = -1
	return w
}
