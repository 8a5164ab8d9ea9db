package listen

import (
	"container/heap"
	"container/list"
	"net/netip"
	"time"
)

// The prefix lengths by which connections are grouped, so that a client gains nothing from the many addresses of its
// network. The last is one address, as in limit.Network.
var (
	levelsIPv4 = []int{24, 32}
	levelsIPv6 = []int{32, 48, 56, 64}
	levelsUnix = []int{0}
)

func levels(addr netip.Addr) []int {
	switch {
	case addr.Is4():
		return levelsIPv4
	case addr.Is6():
		return levelsIPv6
	}
	return levelsUnix
}

func prefixOf(addr netip.Addr, bits int) netip.Prefix { return netip.PrefixFrom(addr, bits).Masked() }

// waiting holds the connections that can be evicted, by age and in a tree of networks. The zero value is ready.
type waiting struct {
	all      list.List // of *Slot, oldest first
	root     waitingPrefix
	networks map[netip.Prefix]*waitingPrefix
	created  uint64 // networks so far
}

// waitingPrefix is a prefix with at least one waiting connection.
type waitingPrefix struct {
	prefix   netip.Prefix
	count    int
	serial   uint64 // of equal networks, the oldest loses a connection
	parent   *waitingPrefix
	index    int // in parent.children
	children byCount
	slots    list.List // of *Slot, oldest first; only at the last level
}

// victim returns the connection that a new one may replace, or nil. Those that began by cutoff are overdue.
func (w *waiting) victim(newcomer netip.Addr, cutoff time.Time) *Slot {
	if w.all.Len() == 0 {
		return nil
	}
	busiest := w.root.busiest()
	if slot := overdue(&busiest.slots, cutoff); slot != nil {
		return slot
	}

	// The busiest address has only recent connections, so it may be many users behind NAT. Idle connections elsewhere go
	// first, but only until it has half: a flood must not evict everyone who logs in slowly.
	if slot := overdue(&w.all, cutoff); slot != nil && 2*busiest.count <= w.all.Len() {
		return slot
	}

	// A recent connection yields only to a network that has fewer, even with the new one.
	parent := &w.root
	for _, bits := range levels(newcomer) {
		own, count := w.networks[prefixOf(newcomer, bits)], 1
		if own != nil {
			count += own.count
		}
		if parent.children[0].count > count {
			return oldest(&parent.busiest().slots)
		}
		if own == nil {
			break
		}
		parent = own
	}
	return w.overdueAt(newcomer, cutoff)
}

// overdueAt returns the oldest connection of an address if it began by cutoff, or else nil.
func (w *waiting) overdueAt(addr netip.Addr, cutoff time.Time) *Slot {
	bits := levels(addr)
	if n := w.networks[prefixOf(addr, bits[len(bits)-1])]; n != nil {
		return overdue(&n.slots, cutoff)
	}
	return nil
}

func oldest(slots *list.List) *Slot { return slots.Front().Value.(*Slot) }

func overdue(slots *list.List, cutoff time.Time) *Slot {
	if slot := oldest(slots); !slot.since.After(cutoff) {
		return slot
	}
	return nil
}

// busiest follows the largest count at each level down to an address.
func (n *waitingPrefix) busiest() *waitingPrefix {
	for len(n.children) > 0 {
		n = n.children[0]
	}
	return n
}

// add makes slot the newest, also if it is already waiting.
func (w *waiting) add(slot *Slot, now time.Time) {
	slot.since = now
	if slot.address != nil {
		w.all.MoveToBack(slot.inAll)
		slot.address.slots.MoveToBack(slot.inAddress)
		return
	}

	n := &w.root
	for _, bits := range levels(slot.from) {
		n = w.child(n, prefixOf(slot.from, bits))
		n.count++
		heap.Fix(&n.parent.children, n.index)
	}
	slot.address, slot.inAll, slot.inAddress = n, w.all.PushBack(slot), n.slots.PushBack(slot)
}

func (w *waiting) child(parent *waitingPrefix, prefix netip.Prefix) *waitingPrefix {
	if n := w.networks[prefix]; n != nil {
		return n
	}
	if w.networks == nil {
		w.networks = make(map[netip.Prefix]*waitingPrefix)
	}

	w.created++
	n := &waitingPrefix{prefix: prefix, serial: w.created, parent: parent}
	w.networks[prefix] = n
	heap.Push(&parent.children, n)
	return n
}

// remove does nothing if slot is not waiting.
func (w *waiting) remove(slot *Slot) {
	if slot.address == nil {
		return
	}
	w.all.Remove(slot.inAll)
	slot.address.slots.Remove(slot.inAddress)

	for n := slot.address; n.parent != nil; n = n.parent {
		n.count--
		if n.count > 0 {
			heap.Fix(&n.parent.children, n.index)
		} else {
			heap.Remove(&n.parent.children, n.index)
			delete(w.networks, n.prefix)
		}
	}
	slot.address, slot.inAll, slot.inAddress = nil, nil, nil
}

// byCount is a heap.Interface with the largest count first.
type byCount []*waitingPrefix

func (h byCount) Len() int { return len(h) }

func (h byCount) Less(i, j int) bool {
	if h[i].count != h[j].count {
		return h[i].count > h[j].count
	}
	return h[i].serial < h[j].serial
}

func (h byCount) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].index, h[j].index = i, j
}

func (h *byCount) Push(x any) {
	n := x.(*waitingPrefix)
	n.index = len(*h)
	*h = append(*h, n)
}

func (h *byCount) Pop() any {
	last := len(*h) - 1
	n := (*h)[last]
	(*h)[last] = nil
	*h = (*h)[:last]
	return n
}
