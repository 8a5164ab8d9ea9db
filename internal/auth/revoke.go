package auth

import (
	"context"
	"errors"
	"slices"
)

// Grant is what an open session was given at its login.
type Grant struct {
	Protocol string
	User     string
	By       string // who logged in, if they act for User
	Admin    bool   // User was an administrator
}

// Revoked returns a function that reports whether a session relies on a right that has been removed since its login. It looks up
// each administrator and proxy once, and no other user. The function is for one goroutine.
func (m *Mechanisms) Revoked(ctx context.Context) func(Grant) bool {
	accounts := map[[2]string]Account{}
	current := func(user, protocol string) Account {
		key := [2]string{user, protocol}
		if _, known := accounts[key]; !known {
			accounts[key] = m.CurrentRights(ctx, user, Conn{Protocol: protocol})
		}
		return accounts[key]
	}

	return func(g Grant) bool {
		if g.Admin && !current(g.User, g.Protocol).Admin {
			return true
		}

		// The rest mirrors actAs and authorize.
		backendIdentity := slices.Contains(m.rights.Load().BackendIdentities, g.User)
		switch {
		case g.By != "":
			by := current(g.By, g.Protocol)
			privileged := backendIdentity || g.Admin || m.flagged(Account{Name: g.User}).Admin
			return !m.administers(by, g.User) && (!by.Proxy || privileged)
		case backendIdentity:
			a := current(g.User, g.Protocol)
			return !a.Admin && !a.Proxy && a.Source != "file"
		}
		return false
	}
}

// CurrentRights returns a user's account, or the zero Account if it is gone or inactive. While its source is unreachable, it has
// only the rights that the configuration and the groups file give to its name.
func (m *Mechanisms) CurrentRights(ctx context.Context, user string, c Conn) Account {
	account, err := m.lookup(ctx, user, c)
	if err != nil && !errors.Is(err, ErrRejected) {
		return m.flagged(Account{Name: user})
	}
	return account
}

// recheck repeats at the end of an exchange what may have changed during it. A client can put off the end of SCRAM until its
// user's sessions have been closed.
func (x *Exchange) recheck() error {
	a := x.result.Account
	if err := x.m.checkLockOn(x.conn, a); err != nil {
		return err
	}
	if a.Credential.Revoked() {
		return ErrRejected
	}
	if x.rights != x.m.RightsVersion() && x.m.Revoked(x.ctx)(Grant{Protocol: x.conn.Protocol, User: a.Name, By: a.By, Admin: a.Admin}) {
		return ErrUnavailable // the next login gets the current rights
	}
	return nil
}
