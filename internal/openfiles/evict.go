package openfiles

import (
	"cmp"
	"net"
	"slices"
	"syscall"
)

// OnShortage sets the function that closes one of the protocol's connections without a login, in favour of a new client
// of any protocol. It reports whether it has.
func (l *listener) OnShortage(evict func(newcomer net.Addr) bool) {
	b := &l.guard.budget
	b.mu.Lock()
	defer b.mu.Unlock()
	l.share.evict = evict
}

// replace admits a client that does not fit, if evictions free as many descriptors as it needs.
func (b *budget) replace(s *share, client syscall.RawConn, from net.Addr) bool {
	freed := 0
	for _, donor := range b.donors(s) {
		for freed < s.Files {
			evicted := donor.evict(from)
			if !evicted {
				break
			}
			freed += donor.Files
		}
	}
	if freed < s.Files {
		return false
	}

	b.mu.Lock()
	defer b.mu.Unlock()
	s.clients = append(s.clients, client)
	return true
}

// donors returns copies of the shares from which s may take, the largest first.
func (b *budget) donors(s *share) []share {
	b.mu.Lock()
	defer b.mu.Unlock()

	var donors []share
	for _, other := range b.shares {
		guaranteed := other.Essential && len(other.clients) <= b.guarantee(other)
		if other.evict != nil && (other == s || !guaranteed) {
			donors = append(donors, *other)
		}
	}
	slices.SortFunc(donors, func(x, y share) int { return cmp.Compare(len(y.clients), len(x.clients)) })
	return donors
}
