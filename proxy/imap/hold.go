package imap

import (
	"murder/internal/locate"
	"murder/internal/mbox"
)

// Occupants implements locate.Occupants, and closes the warm connections of held users. A session must have left its backend
// before the transfer, at which the backend would report every message as expunged. One that has nothing selected stays: its
// next command waits for the hold to end, and then goes to the new backend.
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
				Leave: ss.nudge,
				Cut:   ss.cutForMove,
				Gone:  func() bool { return !ss.occupies(held) },
			})
		}
	}
	return list
}

// cutForMove spares a COPY in parts, which would stay incomplete. If that outlasts the hold, the move is retried.
func (s *session) cutForMove() {
	if !s.copying.Load() {
		s.breakOff("its mailbox is being moved, and its command takes too long")
	}
}

// occupies reports whether the session has a held mailbox open at its backend. Any goroutine may call it.
func (s *session) occupies(held func(mbox.Name) bool) bool {
	sel := s.selection()
	return sel.at != nil && !sel.detached && held(sel.name) && s.alive()
}

// whileHeld is called repeatedly while a command waits for a hold, and reports whether to give up. The hold may be waiting
// for this session, so the session detaches as soon as its backend owes it nothing.
func (m sessionMap) whileHeld() bool {
	s := m.s
	if s.owes.Load() { // after a switchover, the old server can confirm nothing
		_ = s.say("") // the writer keeps its error
	}
	if s.noticeLoss(); s.sel.at != nil && !s.sel.detached && s.mustLeave() {
		if s.sel.at.push(); !s.sel.at.busy() {
			s.leaveBackend()
		}
	}
	return s.wish() != nil
}
