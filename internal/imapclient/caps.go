package imapclient

import (
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"murder/internal/mbox"
)

// Caps is a set of capabilities in upper case. A nil set is empty. Connections share sets: do not modify theirs.
type Caps map[string]struct{}

// Has reports whether the set contains name.
func (c Caps) Has(name string) bool { _, ok := c[name]; return ok }

// ParseCaps reads a list of capabilities.
func ParseCaps(text string) Caps {
	set := make(Caps)
	for _, name := range strings.Fields(text) {
		set[strings.ToUpper(name)] = struct{}{}
	}
	return set
}

const (
	// maxParsed limits the cached capability lists. Each server version has two.
	maxParsed = 100
	// greetingTTL is how long a login relies on the capabilities that an earlier one saw.
	greetingTTL = 10 * time.Minute
)

// Cache holds what servers offered at earlier logins, which saves parsing and a round trip. The zero value is ready, and
// it is safe for concurrent use.
type Cache struct {
	mu        sync.RWMutex
	parsed    map[string]Caps
	greetings map[mbox.Server]greeting
}

// greeting is what a server offers before login (after TLS, if any), and when that was seen.
type greeting struct {
	caps Caps
	at   time.Time
}

// Keep forgets all servers but the given ones.
func (c *Cache) Keep(servers []mbox.Server) {
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.greetings, func(server mbox.Server, _ greeting) bool { return !slices.Contains(servers, server) })
}

func (c *Cache) parse(text string) Caps {
	c.mu.RLock()
	set, ok := c.parsed[text]
	c.mu.RUnlock()
	if ok {
		return set
	}
	set = ParseCaps(text)
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.parsed == nil || len(c.parsed) == maxParsed {
		c.parsed = make(map[string]Caps)
	}
	c.parsed[text] = set
	return set
}

// offered returns what a server offers before login, nil if that is unknown or has expired.
func (c *Cache) offered(server mbox.Server) Caps {
	c.mu.RLock()
	defer c.mu.RUnlock()
	if g := c.greetings[server]; time.Since(g.at) < greetingTTL {
		return g.caps
	}
	return nil
}

// store records what a server offers before login. nil forgets it.
func (c *Cache) store(server mbox.Server, caps Caps) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if caps == nil {
		delete(c.greetings, server)
	} else if g, ok := c.greetings[server]; !ok || time.Since(g.at) > greetingTTL/2 {
		if c.greetings == nil {
			c.greetings = make(map[mbox.Server]greeting)
		}
		c.greetings[server] = greeting{caps, time.Now()}
	}
}
