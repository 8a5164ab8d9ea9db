package backend

import (
	"errors"
	"time"

	"murder/internal/mbox"
)

// ErrLeftOpen matches imapd's exit after a mailbox could not be reserved. Before the first command, that was an autocreated
// inbox, which no login as that user avoids (Cyrus: imapd.c, autocreate_inbox, and the assertion in cmdloop).
var ErrLeftOpen = errors.New("imapd has left a mailbox open")

// AutocreateCrashedAt returns the time of the last such crash that SessionRefused has recorded, or a time long ago.
func (s *Set) AutocreateCrashedAt(name mbox.Server) time.Time {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if srv := s.servers[name]; srv != nil {
		return time.Unix(srv.crashed.Load(), 0)
	}
	return time.Time{}
}

// ForgetAutocreateCrash clears that time.
func (s *Set) ForgetAutocreateCrash(name mbox.Server) {
	_, srv := s.use(name)
	srv.crashed.Store(0)
}
