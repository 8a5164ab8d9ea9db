package config

import "murder/internal/auth/template"

// LDAP is one directory that knows users.
type LDAP struct {
	URLs           []string `toml:"urls" doc:"Servers in order of preference: ldaps://HOST, ldap://HOST (must offer STARTTLS) or ldapi:///PATH."`
	CAFile         string   `toml:"ca_file" doc:"CA certificates that verify the servers, PEM. Default: the system's."`
	AllowPlaintext bool     `toml:"allow_plaintext" doc:"Send passwords to ldap:// servers without TLS."`
	BindDN         string   `toml:"bind_dn" doc:"Service account that searches for users. Empty: search anonymously."`
	PasswordFile   string   `toml:"bind_password_file" doc:"File with the password of bind_dn. Read again for each new connection."`
	Base           string   `toml:"base" doc:"Subtree that holds the users."`
	Filter         string   `toml:"filter" doc:"Finds a user by login name and by mailbox name. %u is the name, %n the name without domain, %d the domain, %s the protocol (imap, pop3, sieve, http, smtp)."`
	Domains        []string `toml:"domains" doc:"Domains of its users, if filter finds them by %n without comparing the domain. No other domain then selects a mailbox or matches in a token, certificate or app password. \"*\" is any."`
	Name           string   `toml:"name" doc:"Attribute with the user's mailbox name. Of several values, the one in the DN is used. Default: the login name."`
	AmbiguousNames bool     `toml:"allow_ambiguous_names" doc:"Accept a user whose name attribute has several values (the first is used) or has the same value as another user's. Either can open the wrong mailbox."`
	Groups         string   `toml:"groups" doc:"Attribute with the user's groups, which ACLs name as group:NAME: memberOf, or tokenGroups for Active Directory. The name of a DN is its first value."`
	GroupBase      string   `toml:"group_base" doc:"Subtree that holds the groups; groups elsewhere are ignored. Default: base, but no limit for an attribute such as memberOf."`
	GroupFilter    string   `toml:"group_filter" doc:"Finds a user's groups, instead of the groups attribute. Like filter, and %D is the user's DN."`
	GroupName      string   `toml:"group_name" doc:"Attribute with a group's name, for group_filter and tokenGroups. Default: cn."`
	IgnoreState    []string `toml:"ignore_state" doc:"Account state attributes that do not block a login, such as shadowExpire or pwdReset; lockout lets a lock after wrong passwords block only the password. docs/reference/logins.md lists them."`
	PasswordPolicy string   `toml:"password_policy" doc:"DN of OpenLDAP's default password policy (ppolicy_default), which says when a lockout ends. Default: the strictest policy in the directory."`
	Home           string   `toml:"home" doc:"Attribute with the backend on which a new user's mailbox is created."`
	Connections    int      `toml:"connections" doc:"Size of the connection pool for each server. More than 4 help only if password checks are slow. Default: 4."`
	Timeout        Duration `toml:"timeout" doc:"How long one request may take before the next server is tried. Default: 2s."`
}

func (l LDAP) validate(k *checker, key string) {
	k.urls(key+".urls", l.URLs, "ldaps", "ldap", "ldapi")
	k.readable(key+".ca_file", l.CAFile)
	k.readable(key+".bind_password_file", l.PasswordFile)
	if l.BindDN != "" && l.PasswordFile == "" {
		k.add(key+".bind_password_file", "specify a file that contains the password of bind_dn", "is not set")
	}
	if l.Base == "" {
		k.add(key+".base", `write it like "ou=people,dc=example,dc=org"`, "is empty")
	}
	k.template(key+".filter", l.Filter, "")
	if t, err := template.Parse(l.Filter, ""); err == nil && !t.Uses('u') && !t.Uses('n') {
		k.add(key+".filter", `write it like "(uid=%u)"`, "does not refer to the user: it contains neither %%u nor %%n")
	}
	k.template(key+".group_filter", l.GroupFilter, "D")
	if l.Groups != "" && l.GroupFilter != "" {
		k.add(key+".groups", "remove one", "cannot be combined with group_filter")
	}
	k.connections(key, l.Connections, l.Timeout)
}
