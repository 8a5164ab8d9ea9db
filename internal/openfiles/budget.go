// Package openfiles shares the process's limit on open files among the clients of all protocols. It refuses clients while
// there are still descriptors for the node itself: its stores, the cluster and the admin socket.
package openfiles

import (
	"net"
	"slices"
	"sync"
	"syscall"
	"time"
)

const (
	// The node keeps a quarter of the limit for itself, within these bounds.
	minReserve, maxReserve = 64, 2048
	// An essential protocol is guaranteed one client for this many of the other descriptors.
	filesPerGuarantee = 24
	// recountPause, for each open file, bounds the CPU time that a full node spends on counting.
	recountPause = 5 * time.Microsecond
)

// Demand is what the clients of one protocol may need.
type Demand struct {
	Protocol  string
	Clients   int  // the configured maximum
	Files     int  // for each client, with its backend connection
	Essential bool // other protocols cannot take all of its share
}

// Needed returns the lowest limit that admits all clients.
func Needed(demands []Demand) int {
	files := 0
	for _, d := range demands {
		files += d.Clients * d.Files
	}
	return files + min(max(files/3, minReserve), maxReserve)
}

// budget decides who is admitted. A client is charged at once for all that it will need, because many can connect before
// the first logs in. The real count covers what is not charged, such as cached backend connections.
type budget struct {
	measure func() (open, limit int)

	mu        sync.Mutex
	shares    []*share
	limit     int
	open      int       // at the latest count, plus the charges since
	due       int       // the value of open at which to count again
	notBefore time.Time // of the next count
}

type share struct {
	Demand
	// clients includes those that have left since the latest count. A wrapper could report Close, but would hide the type
	// of the socket from the servers' fast paths.
	clients []syscall.RawConn
	evict   func(newcomer net.Addr) bool // nil until its server runs
}

func (b *budget) admit(s *share, client syscall.RawConn) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if (b.open >= b.due || !b.fits(s)) && !time.Now().Before(b.notBefore) {
		b.recount()
	}
	if !b.fits(s) {
		return false
	}
	s.clients = append(s.clients, client)
	b.open += s.Files
	return true
}

func (b *budget) reserve() int { return min(max(b.limit/4, minReserve), maxReserve, b.limit/2) }

// guarantee returns how many clients an essential protocol can always have.
func (b *budget) guarantee(s *share) int {
	return min(s.Clients, (b.limit-b.reserve())/filesPerGuarantee)
}

// fits reports whether there are descriptors for one more client of s.
func (b *budget) fits(s *share) bool {
	reserve := b.reserve()
	pool := b.limit - reserve
	charged, held := 0, 0
	for _, other := range b.shares {
		charged += len(other.clients) * other.Files
		if unused := b.guarantee(other) - len(other.clients); other.Essential && unused > 0 {
			if other == s {
				return b.open+s.Files <= b.limit-reserve/4
			}
			held += unused * other.Files
		}
	}
	// b.open includes what the node already uses of its reserve.
	return charged+held+s.Files <= pool && b.open+held+s.Files <= b.limit-reserve/2
}

func (b *budget) recount() {
	clients := 0
	for _, s := range b.shares {
		s.clients = slices.DeleteFunc(s.clients, closed)
		clients += len(s.clients)
	}
	b.open, b.limit = b.measure()
	b.open = max(b.open, clients)
	// Count more often as the limit comes closer, and before closed connections pile up.
	b.due = b.open + min((b.limit-b.open)/16, b.open+1024)
	b.notBefore = time.Now().Add(time.Duration(b.open) * recountPause)
}

func closed(c syscall.RawConn) bool { return c.Control(func(uintptr) {}) != nil }
