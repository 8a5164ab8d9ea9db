package imap

import (
	"murder/internal/locate"
	"murder/internal/mbox"
)

// heldFarewell comes before the transfer, at which the backend would report every message as expunged.
var heldFarewell = farewell{code: "UNAVAILABLE", text: "Mailbox is being moved, reconnect", patient: true}

// Occupants implements locate.Occupants, and closes the warm connections of held users. A session that has nothing
// selected stays: its next command waits for the hold to end, and then goes to the new backend.
func (s *Server) Occupants(held func(mbox.Name) bool) (list []locate.Occupant) {
	s.warm.mu.Lock()
	s.warm.dropAll("moved", func(p *place) bool { return held(p.inbox) })
	s.warm.mu.Unlock()

	s.follow.mu.Lock()
	defer s.follow.mu.Unlock()
	for name, watchers := range s.follow.watchers {
		if !held(name) {
			continue
		}
		for ss := range watchers {
			list = append(list, locate.Occupant{
				Leave: func() { ss.endAs(heldFarewell) },
				Cut:   func() { ss.breakOff("its mailbox is being moved, and its command takes too long") },
				Gone:  func() bool { return !ss.alive() },
			})
		}
	}
	return list
}

// leaveIfHeld ends a session whose mailbox became held while it was being selected.
func (s *session) leaveIfHeld(name mbox.Name) {
	if locate.Held(s.cfg.Directory.View(), name) {
		s.endAs(heldFarewell)
	}
}

// ending reports whether the session has been asked to end. It must not wait for a hold then: the hold may wait for it.
func (m sessionMap) ending() bool { return m.s.wish() != nil }
