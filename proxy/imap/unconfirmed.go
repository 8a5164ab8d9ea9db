package imap

import "murder/internal/locate"

// startList starts a LIST with one barrier, also if it needs the subscriptions.
func (s *session) startList(l *listing) (*lister, error) {
	if !l.subs {
		return s.newLister(l, s.barrierWithin(s.forMap()))
	}

	subs, err := s.subscriptions(l)
	if err != nil {
		return nil, err // an empty or partial list would make clients forget folders
	}
	out, err := s.newLister(l, s.barrierErr)
	if err != nil {
		return nil, err
	}
	out.subs = subs
	return out, nil
}

// newLister starts a listing whose barrier returned err. Without a quorum the local map is listed as it is, but it cannot prove
// that something is absent, and clients delete their cached folders when told so. The listing fails if that map does not know
// the user, or yields nothing (lister.unproven).
func (s *session) newLister(l *listing, err error) (*lister, error) {
	if err != nil && (s.unsynced || !s.admin && !listable(locate.In(s.cfg.Directory.View(), s.view.Inbox()).Entry)) {
		return nil, err
	}
	if v := s.cfg.Directory.View(); locate.OwnerInDoubt(v, s.view.Inbox()) { // folder names are private too
		return nil, s.markHomeLost(locate.In(v, s.view.Inbox()).Server(), locate.ErrOwnerInDoubt)
	}
	return &lister{s: s, l: l, unproven: err}, nil
}
