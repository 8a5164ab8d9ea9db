package imap

import "murder/internal/locate"

// newLister waits for the map and starts a listing. Without a quorum the local map is listed as it is, but it cannot prove
// that something is absent, and clients delete their cached folders when told so. The listing fails if that map does not know
// the user, or yields nothing (lister.unproven).
func (s *session) newLister(l *listing) (*lister, error) {
	err := s.barrierWithin(s.forMap())
	if err != nil && (s.unsynced || !s.admin && !listable(locate.In(s.cfg.Directory.View(), s.view.Inbox()).Entry)) {
		return nil, err
	}
	return &lister{s: s, l: l, unproven: err}, nil
}
