package lmtp

import (
	"slices"
	"sync"

	"murder/internal/locate"
	"murder/internal/mbox"
)

// A move or a switchover waits for deliveries that wait for a replica. If it overtook one, the confirmation could fail, and the
// MTA would send a stored message again.

// occupants holds the running transfers to synchronous backends, with their mailboxes.
type occupants struct {
	mu    sync.Mutex
	names map[*transfer][]mbox.Name
}

func (o *occupants) add(t *transfer, rcpts []*recipient) {
	names := make([]mbox.Name, len(rcpts))
	for i, rc := range rcpts {
		names[i] = rc.route.Name
	}

	o.mu.Lock()
	defer o.mu.Unlock()
	if o.names == nil {
		o.names = make(map[*transfer][]mbox.Name)
	}
	o.names[t] = names
}

func (o *occupants) remove(t *transfer) {
	o.mu.Lock()
	defer o.mu.Unlock()
	delete(o.names, t)
}

func (o *occupants) has(t *transfer) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.names[t] != nil
}

// Occupants implements locate.Occupants. A delivery is never interrupted: if it takes too long, the hold fails.
func (s *Server) Occupants(held func(mbox.Name) bool) (list []locate.Occupant) {
	o := &s.occupants
	o.mu.Lock()
	defer o.mu.Unlock()
	for t, names := range o.names {
		if slices.ContainsFunc(names, held) {
			list = append(list, locate.Occupant{Leave: func() {}, Cut: func() {}, Gone: func() bool { return !o.has(t) }})
		}
	}
	return list
}
