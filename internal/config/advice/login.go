package advice

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	"murder/internal/auth"
	"murder/internal/auth/kerberos"
	"murder/internal/auth/sql"
	"murder/internal/auth/template"
	"murder/internal/config"
)

// loginNotes says, for config check, whom a valid configuration refuses or admits although the operator may not
// expect it, and which key changes that. accounts are those of the users file.
func loginNotes(c *config.Config, canonical func(string) (string, error), accounts []auth.Account) (notes []error) {
	u := &c.Users
	note := func(key, format string, args ...any) {
		notes = append(notes, fmt.Errorf("users.%s: %s", key, fmt.Sprintf(format, args...)))
	}
	admins, proxies := slices.Clone(u.Admins), slices.Clone(u.Proxies)
	var inactive, privileged []string // in the users file
	for _, a := range accounts {
		switch {
		case a.State == auth.Locked || a.State == auth.Disabled:
			inactive = append(inactive, a.Name)
		case a.Admin || a.StandsIn(u.Admins):
			admins, privileged = append(admins, a.Name), append(privileged, a.Name)
		case a.Proxy || a.StandsIn(u.Proxies):
			proxies, privileged = append(proxies, a.Name), append(privileged, a.Name)
		}
	}
	certificates, remote := c.TLS.ClientCAFile != "", len(u.LDAP)+len(u.SQL) > len(u.AppSources())
	apps := u.AppPasswords != "" || len(u.AppSources()) > 0
	if len(inactive) > 0 && (apps || certificates || len(u.OIDC) > 0 || u.Kerberos.Keytab != "" || len(proxies) > 0) {
		note("file", "locked accounts cannot log in by app password, token, ticket, certificate or proxy either: %s; write * as the password of one that only has no password", some(inactive))
	}
	for _, name := range slices.Sorted(maps.Keys(u.SQL)) {
		for _, text := range sql.Notes(u.SQL[name].Query) {
			note("sql."+name+".query", "%s", text)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(u.OIDC)) {
		o, key := u.OIDC[name], "oidc."+name
		if !o.AllowAdmins && len(admins)+len(proxies) > 0 {
			note(key, "tokens are refused for administrators, and for proxies that no directory or database knows (%s): set allow_admins if they need them", some(slices.Concat(admins, proxies)))
		}
		if !o.AllowIDTokens && o.Check != "tokeninfo" && o.Scope == "" {
			note(key, "ID tokens are refused: set allow_id_tokens if a client sends one, or scope to require an access token's scope")
		}
		if o.AcceptUnknown && len(o.UnknownDomains) == 0 {
			note(key, "accept_unknown admits only users who have a mailbox: set unknown_domains to admit new users")
		}
		if o.AcceptUnknown && remote {
			note(key, filteredOut)
		}
	}
	if u.Kerberos.Keytab != "" {
		if _, err := kerberos.ReadKeytab(u.Kerberos.Keytab); err != nil {
			note("kerberos.keytab", "no user can log in with a ticket: %v", err)
		}
		if u.Kerberos.AcceptUnknown && remote {
			note("kerberos", filteredOut)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(u.LDAP)) {
		if l := u.LDAP[name]; len(l.Domains) == 0 && (l.Name == "" || certificates || apps) && mayIgnoreDomain(l.Filter) {
			note("ldap."+name+".filter", anyDomain)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(u.SQL)) {
		if q := u.SQL[name]; len(q.Domains) == 0 && mayIgnoreDomain(selectList.ReplaceAllString(q.Query, "")) {
			note("sql."+name+".query", anyDomain)
		}
	}
	if cached, _ := time.ParseDuration(u.Remember); cached > 5*time.Second { // validation reports an error
		note("remember", "a changed password or disabled account works for up to %s: use \"5s\"", u.Remember)
	}
	if u.Saslauthd != "" && c.Namespace.VirtDomains {
		note("saslauthd", "with PAM or shadow, only users of namespace.defaultdomain can log in unless saslauthd runs with -r")
	}
	if remote && len(u.Sources()) > 1 && !u.SharedNames {
		note("order", "a user cannot log in by an address that maps to a name in an earlier source: set allow_shared_names if such accounts are one person")
	}
	for _, name := range c.BackendIdentities() {
		if (remote || len(u.OIDC) > 0 || u.Kerberos.Keytab != "" || u.Saslauthd != "" || u.PassThrough) && !slices.Contains(slices.Concat(admins, proxies), name) {
			note("admins", "%s is the cluster's identity at the backends, so a user of that name is refused unless it is listed here or in the users file", name)
		}
	}
	if len(u.SQL) > len(u.AppSources()) && (apps || certificates || len(u.OIDC) > 0 || u.Kerberos.Keytab != "" || len(proxies) > 0) {
		note("sql", "users with ! or * before their password hash are locked for every credential: write * as the password of one who only has no password")
	}
	if (apps || certificates) && (u.Saslauthd != "" || u.PassThrough) {
		note("order", "saslauthd and passthrough cannot tell whether an account is disabled: remove a departing user's app passwords and certificates too")
	}
	if len(privileged) > 0 && remote && u.Sources()[0] == "file" {
		note("file", "these accounts log in by their name in the file only, not by an address that LDAP or SQL maps to it: %s; to change that, put that source first in users.order", some(privileged))
	}
	return notes
}

const filteredOut = "accept_unknown also admits disabled users whom a filter or query leaves out: let it find them, so that their state counts"

const anyDomain = "%%n may find a user in any domain, so NAME@DOMAIN is refused where the domain would select the mailbox, " +
	"or is part of a token, certificate or app password: list the users' domains in domains"

var (
	selectList = regexp.MustCompile(`(?is)^.*?\bFROM\b`)
	either     = regexp.MustCompile(`(?i)\bOR\b|\(\|`)
)

// mayIgnoreDomain reports whether a filter, or the condition of a query, may go by the local part of a name alone.
func mayIgnoreDomain(condition string) bool {
	t, err := template.Parse(strings.ReplaceAll(condition, "% ", ""), "") // "a % 2" is arithmetic
	return err == nil && t.Uses('n') && (!t.Uses('d') || either.MatchString(condition))
}

// some lists the first few of names.
func some(names []string) string {
	const most = 10
	names = slices.Compact(slices.Sorted(slices.Values(names)))
	if len(names) > most {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:most], ", "), len(names)-most)
	}
	return strings.Join(names, ", ")
}
