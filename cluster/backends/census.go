package backends

import (
	"sync"
	"time"

	"murder/fsm"
	"murder/internal/mbox"
)

// censusShare limits counting to this fraction of the time, however often a large and busy map is queried.
const censusShare = 100

// census counts the users of each backend: those whose inbox is there.
type census struct {
	mu         sync.Mutex
	users      map[mbox.Server]int // replaced, never changed
	index      uint64
	validUntil time.Time
}

func (c *census) of(v *fsm.View) map[mbox.Server]int {
	c.mu.Lock()
	defer c.mu.Unlock()
	began := time.Now()
	if c.users != nil && (c.index == v.Index() || began.Before(c.validUntil)) {
		return c.users
	}
	users, records := make(map[mbox.Server]int), 0
	mbox.Walk{Depth: 1}.Over(v, func(e mbox.Entry) bool {
		if records++; e.Name.IsInbox() && e.State == mbox.Active {
			users[e.Location.Server()]++
		}
		return true
	})
	c.users, c.index, c.validUntil = users, v.Index(), time.Time{}
	if records > 1000 { // a small site is always exact
		c.validUntil = began.Add(censusShare * time.Since(began))
	}
	return users
}
