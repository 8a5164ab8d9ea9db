package auth

import (
	"crypto/hmac"
	"slices"
	"sync"
	"time"
)

// A memo is a source's cached answer to one password of a user, or to a lookup, for one protocol.
type memo struct {
	mac      mac
	protocol string
	at       time.Time     // when the source answered
	lasts    time.Duration // how long the source is not asked again
	owner    string        // canonical name of the account; "" if the source has never said
	refusal  error         // nil if the source said yes
	account  Account       // if it did
	lookup   bool          // no password was checked
}

// isPassword reports whether the memo is of a correct password.
func (m *memo) isPassword() bool { return m.refusal == nil && !m.lookup }

// memos is the bounded cache of one source. Memos are filed by the name that was typed, and can be dropped by any
// name of their account.
type memos struct {
	mu      sync.Mutex
	byName  map[string][]memo
	aliases map[string][]string // by owner: the other names that have memos of that account
}

func newMemos() *memos { return &memos{byName: map[string][]memo{}, aliases: map[string][]string{}} }

// find returns a copy of a memo, or nil.
func (c *memos) find(name, protocol string, key mac) *memo {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, m := range c.byName[name] {
		if m.protocol == protocol && hmac.Equal(m.mac[:], key[:]) {
			return &m
		}
	}
	return nil
}

// add files a memo. A correct password replaces the others with its label under the same name: it has been changed.
// If there were such, the account's other names may have the old password, too.
func (c *memos) add(name string, m memo) {
	c.mu.Lock()
	defer c.mu.Unlock()
	replaced := func(old *memo) bool {
		return m.isPassword() && old.isPassword() && old.mac != m.mac && old.account.Label == m.account.Label
	}
	if slices.ContainsFunc(c.byName[name], func(old memo) bool { return replaced(&old) }) {
		c.dropLocked(name, replaced)
	}
	list := slices.DeleteFunc(slices.Clone(c.byName[name]), func(old memo) bool { return old.mac == m.mac && old.protocol == m.protocol })
	if len(list) >= rememberForUser {
		list = list[1:] // the oldest
	}
	if len(c.byName) >= rememberUsers && c.byName[name] == nil {
		c.evict()
	}
	c.set(name, append(list, m))
}

// drop removes the memos that match, under a name and under all other names of its account.
func (c *memos) drop(name string, match func(*memo) bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.dropLocked(name, match)
}

func (c *memos) dropLocked(name string, match func(*memo) bool) {
	names := append([]string{name}, c.aliases[name]...)
	for _, m := range c.byName[name] {
		if m.owner != "" && !slices.Contains(names, m.owner) {
			names = append(append(names, m.owner), c.aliases[m.owner]...)
		}
	}
	for _, n := range names {
		c.set(n, slices.DeleteFunc(slices.Clone(c.byName[n]), func(m memo) bool { return match(&m) }))
	}
}

// forget removes all memos of an account, or of all accounts if name is "". A wrong password does not tell whose
// name was typed, so those whose account is not known go as well.
func (c *memos) forget(name string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if name == "" {
		clear(c.byName)
		clear(c.aliases)
		return
	}
	c.dropLocked(name, func(*memo) bool { return true })
	unowned := func(m memo) bool { return m.owner == "" }
	for n, list := range c.byName {
		if slices.ContainsFunc(list, unowned) {
			c.set(n, slices.DeleteFunc(slices.Clone(list), unowned))
		}
	}
}

// maxAliases bounds the names by which one account is cached: a filter that ignores the domain accepts any number.
const maxAliases = 32

// set replaces the memos under a name, and keeps the aliases in step.
func (c *memos) set(name string, list []memo) {
	for _, m := range c.byName[name] {
		if c.aliases[m.owner] = slices.DeleteFunc(c.aliases[m.owner], func(n string) bool { return n == name }); len(c.aliases[m.owner]) == 0 {
			delete(c.aliases, m.owner)
		}
	}
	if c.byName[name] = list; len(list) == 0 {
		delete(c.byName, name)
	}
	for _, m := range list {
		if m.owner == "" || m.owner == name || slices.Contains(c.aliases[m.owner], name) {
			continue
		}
		if len(c.aliases[m.owner]) >= maxAliases {
			c.set(c.aliases[m.owner][0], nil)
		}
		c.aliases[m.owner] = append(c.aliases[m.owner], name)
	}
}

// evict frees a place: of a sample of names, it drops the one that was checked longest ago.
func (c *memos) evict() {
	var victim string
	var oldest time.Time
	seen := 0
	for name, list := range c.byName {
		if last := list[len(list)-1].at; oldest.IsZero() || last.Before(oldest) {
			victim, oldest = name, last
		}
		if seen++; seen == 16 {
			break
		}
	}
	c.set(victim, nil)
}
