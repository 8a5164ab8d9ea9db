package mupdate

import (
	"errors"
	"net/netip"
	"slices"
	"sync"
	"time"

	"murder/internal/mbox"
)

// Login is the last attempt of a backend's identity to log in from one address.
type Login struct {
	Peer         netip.Addr
	Identity     string
	Known        bool          // the identity exists
	Servers      []mbox.Server // that the identity is bound to; otherwise those that have written from Peer
	Refusal      string        // "" if it succeeded
	Fenced       bool          // the password was right, but the backend is fenced
	Unauthorized bool          // the password was right, but not for what it asked
	At           time.Time
}

// logins is keyed by identity as well as by address, unlike signOns: backends behind one address must not hide each
// other's failures. All unknown identities of an address share one key, so guessing names evicts nothing.
type logins struct {
	mu   sync.Mutex
	last map[loginKey]Login
}

type loginKey struct {
	peer     netip.Addr
	identity string
}

func (l *logins) record(c *conn, name string, err error) {
	id, known := c.srv.cfg.Roles.Identity(name)
	if err == nil {
		id, known = Identity{Role: c.role, Servers: c.bound}, true
	}
	if name == "" || known && id.Role != Backend {
		return
	}
	// A refusal is delayed, and must not count as newer than a login that has succeeded meanwhile.
	login := Login{Peer: c.peer.Addr(), Identity: name, Known: known, Servers: id.Servers, At: c.since}
	if err != nil {
		login.Refusal, login.Fenced, login.Unauthorized = authText(err), errors.Is(err, errFenced), isUnauthorized(err)
	}
	key := loginKey{peer: login.Peer}
	if known {
		key.identity = name
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.last[key].At.After(login.At) {
		return
	}
	if l.last == nil {
		l.last = make(map[loginKey]Login)
	}
	if _, there := l.last[key]; !there && len(l.last) >= maxSignOns {
		oldest, at := key, time.Now()
		for k, other := range l.last {
			if !other.At.After(at) {
				oldest, at = k, other.At
			}
		}
		delete(l.last, oldest)
	}
	l.last[key] = login
}

// Logins returns the last login of each backend identity and address, oldest first.
func (s *Server) Logins() []Login {
	seen := make(map[netip.Addr][]mbox.Server)
	for _, o := range s.SignOns() {
		seen[o.Peer] = o.Servers
	}
	s.logins.mu.Lock()
	defer s.logins.mu.Unlock()
	list := make([]Login, 0, len(s.logins.last))
	for _, login := range s.logins.last {
		if len(login.Servers) == 0 {
			login.Servers = seen[login.Peer]
		}
		list = append(list, login)
	}
	slices.SortFunc(list, func(a, b Login) int { return a.At.Compare(b.At) })
	return list
}
