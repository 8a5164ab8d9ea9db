// Package recent keeps a frontend's latest deliveries and logins, so that an operator can trace a message or check a user.
//
// Records are written on every delivery and read rarely, so they go into rings of fixed size and a query scans them. A
// login's name is kept only as a hash: people sometimes type their password in its place. Deliveries and refusals are
// also copied from the rings to files, which reach further back and survive a restart.
package recent

import (
	"net/netip"
	"slices"
	"sync/atomic"
	"time"
)

const (
	keptDeliveries = 50_000
	keptRefusals   = 20_000
	keptLogins     = 10_000 // successes, and as many failures

	// Limit is the most records that a query for one user returns, and MaxAge their greatest age.
	Limit  = 100
	MaxAge = 24 * time.Hour
)

// Login is one attempt to authenticate.
type Login struct {
	At                  time.Time
	Protocol, Mechanism string
	Peer                netip.Addr
	Session             string
	Failure             string // "" after a success
	Name                string // the address that the client gave instead of the user's name, if that is why it failed
}

// Log is safe for concurrent use. The zero value is ready, and a nil *Log records nothing.
type Log struct {
	// Spam to invented addresses must not push out the deliveries.
	deliveries, refusals ring[stored]
	// A client that polls must not push out the failures.
	successes, failures ring[Login]

	disk atomic.Pointer[disk]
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

// FailLogin turns the successful login of a session into a failure.
func (l *Log) FailLogin(protocol, session, why string) {
	if l == nil {
		return
	}

	key, login, found := l.successes.take(func(l *Login) bool { return l.Session == session && l.Protocol == protocol })
	if found {
		login.Failure = why
		l.failures.put(key, keptLogins, func(slot *Login) { *slot = login })
	}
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
