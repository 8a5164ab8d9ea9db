package login

import (
	"murder/internal/locate"
	"murder/internal/mbox"
)

const beingMoved = "mailbox is being moved"

// Finishing sets the function that reports whether the client has begun to end the session, which a move then lets it
// complete. It is for protocols without a farewell, and is called from any goroutine.
func (c *Session) Finishing(finishing func() bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.finishing = finishing
}

// Occupants implements locate.Occupants.
func (s *Server) Occupants(held func(mbox.Name) bool) (list []locate.Occupant) {
	for _, c := range s.gate.Inside() {
		c.mu.Lock()
		b, name := c.backend, c.mailbox
		c.mu.Unlock()
		if b != nil && held(name) {
			list = append(list, locate.Occupant{Leave: c.leaveHeld, Cut: func() { c.sock.Close(); b.Close() }, Gone: b.Closed})
		}
	}
	return list
}

func (c *Session) leaveHeld() {
	c.mu.Lock()
	b, farewell, finishing := c.backend, c.farewell, c.finishing
	c.mu.Unlock()
	switch {
	case farewell != nil:
		go c.end(beingMoved, false) // it writes to the client
	case finishing != nil && !finishing():
		b.Close() // the protocol tells the client; without QUIT, the backend deletes nothing
	}
}
