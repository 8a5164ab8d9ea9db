package auth

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
)

// privileged holds the accounts of remote sources that have logged in with special rights, as last seen. LDAP and SQL do not
// report changes, so these few accounts are polled.
type privileged struct {
	mu       sync.Mutex
	accounts map[privilegedKey]Account
}

// privilegedKey has the protocol because a source's query may depend on it.
type privilegedKey struct{ user, protocol string }

// WatchRights includes an account in PollRights. Every login does this for administrators and proxies.
func (m *Mechanisms) WatchRights(a Account, c Conn) {
	if a.Server == "" {
		return
	}

	a.Groups = a.Groups[:len(a.Groups)-len(a.Shown)] // the source would not confirm a token's groups
	lost := m.privileged.update(privilegedKey{a.Name, c.Protocol}, a)
	if lost {
		m.RightsChanged()
	}
}

// PollRights looks up the watched accounts. For one that is gone or has lost a right, it calls forget, which must clear the user's
// cached logins, and RightsChanged. An unreachable source changes nothing: its outage must not close all webmail sessions.
func (m *Mechanisms) PollRights(ctx context.Context, forget func(user string)) {
	m.privileged.mu.Lock()
	watched := maps.Clone(m.privileged.accounts)
	m.privileged.mu.Unlock()

	for key, before := range watched {
		now, err := m.lookup(ctx, cmp.Or(before.Typed, before.Name), Conn{Protocol: key.protocol})
		if now.Remembered || err != nil && !errors.Is(err, ErrRejected) {
			continue
		}
		lost := m.privileged.update(key, now)
		if lost {
			forget(key.user)
			m.RightsChanged()
		}
	}
}

// update stores an account, or drops it if it is the zero Account, and reports whether it has lost anything that can give a right.
func (p *privileged) update(key privilegedKey, now Account) (lost bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	before := p.accounts[key]
	if now.Name == "" {
		delete(p.accounts, key)
		return true
	}
	if p.accounts == nil {
		p.accounts = make(map[privilegedKey]Account)
	}
	p.accounts[key] = now

	left := func(group string) bool { return !now.inGroup(group) }
	return before.Admin && !now.Admin || before.Proxy && !now.Proxy ||
		slices.ContainsFunc(before.Groups[before.DirectoryGroups:], left) || slices.ContainsFunc(before.GroupAliases, left)
}
