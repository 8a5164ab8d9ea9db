package main

import (
	"cmp"
	"slices"
	"strings"

	"murder/internal/auth/ldap"
	"murder/internal/config"
)

func (d *daemon) openLDAP(name string, c config.LDAP) (server, error) {
	trust, err := trusting(c.CAFile)
	if err != nil {
		return nil, err
	}
	return ldap.New(ldap.Config{
		Name: name, URLs: c.URLs, TLS: trust, AllowPlaintext: c.AllowPlaintext,
		BindDN: c.BindDN, Password: func() (string, error) { return secret(c.PasswordFile, "") },
		Base: c.Base, Filter: c.Filter, NameAttribute: c.Name, GroupsAttribute: c.Groups,
		GroupBase: c.GroupBase, GroupFilter: c.GroupFilter, GroupName: c.GroupName, HomeAttribute: c.Home,
		PrivilegedGroups: privilegedGroups(d.cfg), AllowAmbiguousNames: c.AmbiguousNames, IgnoreState: c.IgnoreState, PasswordPolicy: c.PasswordPolicy,
		Connections: cmp.Or(c.Connections, sourceConnections), Timeout: cmp.Or(c.Timeout.Duration, sourceTimeout),
		Logger: d.log, Metrics: d.reg,
	})
}

// privilegedGroups returns the groups that the configuration gives rights to, without "group:".
func privilegedGroups(c *config.Config) (groups []string) {
	for _, name := range slices.Concat(c.Users.Admins, c.Users.Proxies, c.LMTP.Admins) {
		if group, ok := strings.CutPrefix(name, "group:"); ok && !slices.Contains(groups, group) {
			groups = append(groups, group)
		}
	}
	return groups
}
