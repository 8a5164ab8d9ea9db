package syncrep

import (
	"context"
	"errors"
	"time"

	"murder/fsm"
	"murder/internal/mbox"
)

// throttleFor spans the pause between two of the leader's rounds, in each of which frontends learn of a lasting stall.
const throttleFor = 3 * stalledRound

// throttle makes changes other than mail wait for a barrier although the pair is out, as long as a few users are stalled.
// Otherwise a user whose changes outrun a lane would keep the pair out for as long as they work.
func (s *Service) throttle(ctx context.Context, record fsm.Protection, stored []mbox.Stored) {
	if record.Status != fsm.ProtectionOut || hasMail(stored) {
		return
	}

	s.mu.Lock()
	stalled := s.stalled[record.Backend]
	s.mu.Unlock()
	if time.Since(stalled) < throttleFor {
		s.noteStall(record.Backend, s.barrierFor(ctx, record.Backend, stored))
	}
}

// noteStall records a barrier's result. One that has passed says nothing about other users.
func (s *Service) noteStall(server mbox.Server, result error) {
	if result == nil || errors.Is(result, context.Canceled) {
		return
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	if IsStalled(result) {
		s.stalled[server] = time.Now()
	} else {
		delete(s.stalled, server)
	}
}
