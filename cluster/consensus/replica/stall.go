package replica

import (
	"sync"
	"time"
)

const (
	// StallAfter is how long a map may stay behind the leader's without advancing before it counts as stalled.
	StallAfter = 10 * time.Second
	// stallMemory is how long an observation counts. Without a leader to compare with, a map is old but not stalled.
	stallMemory = 5 * time.Second
)

// Stall detects a map that is behind the leader's and does not advance, whatever the cause. The zero value is ready for use.
type Stall struct {
	mu       sync.Mutex
	best     uint64 // highest index so far: a map that moves back and forth makes no progress
	since    time.Time
	observed time.Time
}

// Observe records the index of the map and that of the leader's. Call it about once a second while both are known.
func (s *Stall) Observe(applied, leader uint64, now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if applied >= leader || applied > s.best || now.Sub(s.observed) > stallMemory {
		s.best, s.since = applied, now
	}
	s.observed = now
}

// Duration returns how long the map has been stalled, or 0.
func (s *Stall) Duration(now time.Time) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	if d := s.observed.Sub(s.since); d >= StallAfter && now.Sub(s.observed) <= stallMemory {
		return d
	}
	return 0
}
