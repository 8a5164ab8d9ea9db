package daemon

import (
	"context"
	"errors"
	"maps"
	"slices"

	"murder/internal/auth"
)

// privilegesOf implements privileged.Lookup.
func (d *daemon) privilegesOf(ctx context.Context, user string) (privileges []string, err error) {
	accounts, err := d.accountsOf(ctx, user)
	if err != nil {
		return nil, err
	}

	c, rights := d.current(), d.rights()
	identities := slices.Collect(maps.Keys(c.MUPDATE.Identities))
	services := slices.Concat(rights.Proxies, rights.BackendIdentities, d.sameNames(c.LMTP.Admins), d.sameNames(identities))
	for _, a := range accounts {
		_, backend := d.node.State().BackendByAuthname(a.Name)
		switch {
		case a.Admin, a.StandsIn(rights.Admins):
			privileges = append(privileges, "an administrator")
		case a.Proxy, backend, a.StandsIn(services):
			privileges = append(privileges, "a service account")
		case a.StandsIn(d.helpDeskMembers()):
			privileges = append(privileges, "a member of the help desk")
		}
	}
	return slices.Compact(privileges), nil
}

// accountsOf looks a name up once for each protocol, because an LDAP filter or SQL query can depend on it.
func (d *daemon) accountsOf(ctx context.Context, user string) (accounts []auth.Account, err error) {
	login := d.users.login.Load()
	switch {
	case login == nil && d.cfg.Serves():
		return nil, errors.New("its sources of users are not open yet")
	case login == nil:
		return []auth.Account{{Name: d.canonicalUser(user)}}, nil
	}

	for _, protocol := range []string{"console", "imap", "pop3", "sieve", "lmtp", "nntp", "http", "smtp"} {
		if protocol != "console" && !d.cfg.Listens(protocol) {
			continue
		}
		found, err := login.Accounts(ctx, user, auth.Conn{Protocol: protocol})
		if err != nil {
			return nil, err
		}
		accounts = append(accounts, found...)
	}
	return accounts, nil
}

func (d *daemon) helpDeskMembers() []string { return d.sameNames(d.current().Console.HelpDesk) }
