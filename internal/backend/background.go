package backend

import (
	"context"
	"time"

	"murder/internal/mbox"
)

type probingKey struct{}

// Probing marks the connections that are dialed with the returned context, through any Set, as this set's probes. They
// wait for a service's greeting one at a time, and Drain ignores them, so they must change nothing that a user can see.
func (s *Set) Probing(ctx context.Context) context.Context {
	return context.WithValue(ctx, probingKey{}, s)
}

// takeProbeSlot waits until no other probe of a service is waiting. It returns the monitor whose slot the caller then
// holds, or nil if ctx is not a probe's.
func takeProbeSlot(ctx context.Context, name mbox.Server, svc Service) (*monitor, error) {
	owner, probing := ctx.Value(probingKey{}).(*Set)
	if !probing {
		return nil, nil
	}

	m := owner.monitor(name, svc)
	if m.hung.Load() {
		return nil, ErrHung
	}
	select {
	case m.slot <- struct{}{}:
		return m, nil
	case <-time.After(dialAll + m.patience()):
		return nil, ErrHung
	case <-ctx.Done():
		return nil, ErrHung
	}
}

// Suspect records that a client has met a failure that may be the user's own, or the whole service's. It changes no verdict,
// but brings the next test forward.
func (s *Set) Suspect(name mbox.Server, svc Service) {
	b := s.monitor(name, svc).breaker
	b.mu.Lock()
	defer b.mu.Unlock()
	b.suspectAt = time.Now()
}
