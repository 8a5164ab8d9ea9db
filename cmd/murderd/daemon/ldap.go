package daemon

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"murder/internal/auth/ldap"
	"murder/internal/config"
)

func (d *daemon) openLDAP(name string, c config.LDAP) (server, error) {
	trust, err := d.certs.Trust("users."+name, c.CAFile)
	if err != nil {
		return nil, err
	}
	source, err := ldap.New(ldap.Config{
		Name: name, URLs: c.URLs, TLS: trust.Client, AllowPlaintext: c.AllowPlaintext,
		BindDN: c.BindDN, Password: func() (string, error) { return secret(c.PasswordFile, "") },
		Base: c.Base, Filter: c.Filter, Domains: c.Domains, NameAttribute: c.Name, GroupsAttribute: c.Groups,
		GroupBase: c.GroupBase, GroupFilter: c.GroupFilter, GroupName: c.GroupName, HomeAttribute: c.Home,
		PrivilegedGroups:    func() []string { return privilegedGroups(d.current()) },
		AllowAmbiguousNames: c.AmbiguousNames, IgnoreState: c.IgnoreState, PasswordPolicy: c.PasswordPolicy,
		Connections: cmp.Or(c.Connections, sourceConnections), Timeout: cmp.Or(c.Timeout.Duration, sourceTimeout),
		Logger: d.log, Metrics: d.reg,
	})
	if err == nil {
		trust.RecheckWith(source.Greet)
	}
	return source, err
}

// privilegedGroups returns the groups that the configuration gives rights to, without "group:".
func privilegedGroups(c *config.Config) (groups []string) {
	for _, name := range slices.Concat(c.Users.Admins, c.Users.Proxies, c.LMTP.Admins, c.Console.Readers, c.Console.HelpDesk) {
		if group, ok := strings.CutPrefix(name, "group:"); ok && !slices.Contains(groups, group) {
			groups = append(groups, group)
		}
	}
	return groups
}

// ldapNotes says whom a directory's settings can shut out. Only a query finds the names, so without one (asked) it
// points to that.
func ldapNotes(c *config.Config, asked bool) (notes []error) {
	for _, name := range slices.Sorted(maps.Keys(c.Users.LDAP)) {
		if !asked {
			notes = append(notes, fmt.Errorf("users.ldap.%s: add --ask to list who is refused: disabled, expired and locked accounts (ignore_state), "+
				"users with an ambiguous name (allow_ambiguous_names), and groups outside group_base", name))
		}
		l := c.Users.LDAP[name]
		for _, group := range privilegedGroups(c) {
			if (l.Groups != "" || l.GroupFilter != "") && !ldap.IsDN(group) {
				notes = append(notes, fmt.Errorf("users.ldap.%s: group:%s gives no rights if two groups in the directory have that name: "+
					"write group: and the full DN instead", name, group))
			}
		}
	}
	return notes
}
