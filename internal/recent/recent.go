// Package recent keeps a frontend's latest deliveries and logins in memory, so that an operator can see those of one user.
//
// Records are written on every delivery and read rarely, so they go into rings of fixed size and a query scans them. A
// user's name is kept only as a hash: people sometimes type their password in its place.
package recent

import (
	"hash/maphash"
	"net/netip"
	"slices"
	"sync"
	"time"
)

const (
	keptDeliveries = 50_000
	keptLogins     = 10_000 // successes, and as many failures

	// Limit is the most records that a query returns, and MaxAge their greatest age.
	Limit  = 100
	MaxAge = 24 * time.Hour
)

// Delivery is the reply that an MTA received for one recipient.
type Delivery struct {
	At      time.Time
	Code    int
	Text    string
	Size    int64
	Backend string
	Peer    netip.Addr
}

// Login is one attempt to authenticate.
type Login struct {
	At                  time.Time
	Protocol, Mechanism string
	Peer                netip.Addr
	Failure             string // "" after a success
	Name                string // the address that the client gave instead of the user's name, if that is why it failed
}

// Log is safe for concurrent use. The zero value is ready, and a nil *Log records nothing.
type Log struct {
	deliveries ring[Delivery]
	// A client that polls must not push out the failures.
	successes, failures ring[Login]
}

// AddDelivery records a delivery to a user.
func (l *Log) AddDelivery(user string, d Delivery) {
	if l != nil {
		l.deliveries.add(user, d, keptDeliveries)
	}
}

// AddLogin records a login of a user.
func (l *Log) AddLogin(user string, login Login) {
	switch {
	case l == nil:
	case login.Failure == "":
		l.successes.add(user, login, keptLogins)
	default:
		l.failures.add(user, login, keptLogins)
	}
}

// Deliveries returns a user's deliveries, newest first.
func (l *Log) Deliveries(user string) []Delivery {
	return Newest(l.deliveries.of(user), func(d Delivery) time.Time { return d.At })
}

// Logins returns a user's logins, newest first.
func (l *Log) Logins(user string) []Login {
	return Newest(append(l.failures.of(user), l.successes.of(user)...), func(l Login) time.Time { return l.At })
}

// Newest sorts a list, newest first, and applies Limit and MaxAge.
func Newest[T any](list []T, at func(T) time.Time) []T {
	list = slices.DeleteFunc(list, func(v T) bool { return time.Since(at(v)) > MaxAge })
	slices.SortStableFunc(list, func(a, b T) int { return at(b).Compare(at(a)) })
	return list[:min(len(list), Limit)]
}

var seed = maphash.MakeSeed()

// ring keeps its keys apart from the values, so that a scan holds the lock only for microseconds.
type ring[T any] struct {
	mu     sync.Mutex
	keys   []uint64
	values []T
	next   int
}

func (r *ring[T]) add(user string, v T, size int) {
	key := maphash.String(seed, user)
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.keys) < size {
		r.keys, r.values = append(r.keys, key), append(r.values, v)
	} else {
		r.keys[r.next], r.values[r.next] = key, v
	}
	r.next = (r.next + 1) % size
}

// of returns the last values that were added for a user, at most Limit.
func (r *ring[T]) of(user string) (list []T) {
	key := maphash.String(seed, user)
	r.mu.Lock()
	defer r.mu.Unlock()
	for n, i := 0, r.next; n < len(r.keys) && len(list) < Limit; n++ {
		if i--; i < 0 {
			i = len(r.keys) - 1
		}
		if r.keys[i] == key {
			list = append(list, r.values[i])
		}
	}
	return list
}
