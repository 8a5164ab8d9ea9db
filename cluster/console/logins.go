package console

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"maps"
	"sync"
	"time"

	"murder/cluster/admin"
)

const (
	linkLifetime    = time.Minute
	sessionLifetime = 12 * time.Hour
	sessionIdle     = time.Hour
	maxPerName      = 32 // sessions, and links; a further one replaces the oldest
)

// A grant is a session, or a link that can be exchanged for one.
type grant struct {
	caller     admin.Caller
	link       bool
	account    bool   // the name is a user's, and not that of someone who could open the admin socket
	passwordID uint64 // the account's at the login
	created    time.Time
	used       time.Time
	checked    time.Time // when the account was last found to be allowed
}

func (g grant) expired(now time.Time) bool {
	if g.link {
		return now.Sub(g.created) > linkLifetime
	}
	return now.Sub(g.created) > sessionLifetime || now.Sub(g.used) > sessionIdle
}

// logins holds the grants by the hash of their secret, so the time that a lookup takes reveals nothing.
type logins struct {
	mu     sync.Mutex
	grants map[[sha256.Size]byte]grant
}

// add stores a grant and returns its secret.
func (l *logins) add(g grant, now time.Time) string {
	random := make([]byte, 32)
	rand.Read(random)
	secret := base64.RawURLEncoding.EncodeToString(random)

	l.mu.Lock()
	defer l.mu.Unlock()
	if l.grants == nil {
		l.grants = make(map[[sha256.Size]byte]grant)
	}
	maps.DeleteFunc(l.grants, func(_ [sha256.Size]byte, g grant) bool { return g.expired(now) })
	var oldest [sha256.Size]byte
	own := 0
	for key, other := range l.grants {
		if other.caller.Name == g.caller.Name && other.link == g.link {
			if own++; own == 1 || other.created.Before(l.grants[oldest].created) {
				oldest = key
			}
		}
	}
	if own >= maxPerName {
		delete(l.grants, oldest)
	}
	g.created, g.used, g.checked = now, now, now
	l.grants[sha256.Sum256([]byte(secret))] = g
	return secret
}

// update applies change to a session and returns the result.
func (l *logins) update(secret string, now time.Time, change func(*grant)) (grant, bool) {
	key := sha256.Sum256([]byte(secret))
	l.mu.Lock()
	defer l.mu.Unlock()
	g, ok := l.grants[key]
	if !ok || g.link || g.expired(now) {
		return grant{}, false
	}
	change(&g)
	l.grants[key] = g
	return g, true
}

// validLink reports whether a link would work now, without using it up.
func (l *logins) validLink(secret string, now time.Time) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	g := l.grants[sha256.Sum256([]byte(secret))]
	return g.link && !g.expired(now)
}

// take removes a grant, and returns it if it was still valid.
func (l *logins) take(secret string, now time.Time) (grant, bool) {
	key := sha256.Sum256([]byte(secret))
	l.mu.Lock()
	defer l.mu.Unlock()
	g, ok := l.grants[key]
	delete(l.grants, key)
	return g, ok && !g.expired(now)
}
