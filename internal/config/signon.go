package config

import (
	"maps"
	"net"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"time"

	"murder/internal/auth/pwhash"
	"murder/internal/auth/template"
)

// SQL is one database that knows users.
type SQL struct {
	URLs           []string `toml:"urls" doc:"Servers in order of preference: postgres://USER@HOST/DATABASE or mysql://USER@HOST/DATABASE."`
	PasswordFile   string   `toml:"password_file" doc:"File with the database password. Read for each new connection."`
	CAFile         string   `toml:"ca_file" doc:"CA certificates that verify the servers, PEM. Default: the system's."`
	AllowPlaintext bool     `toml:"allow_plaintext" doc:"Connect without TLS to servers on other machines."`
	Query          string   `toml:"query" doc:"Dovecot's password_query. '%u' is the name, '%n' the name without domain, '%d' the domain, '%s' the protocol. Columns: password; optionally user (or username and domain), groups (with commas), home, label, nologin, allow_nets. Several rows are several passwords."`
	Domains        []string `toml:"domains" doc:"Domains of its users, if query finds them by %n without comparing the domain. No other domain then selects a mailbox or matches in a token, certificate or app password. \"*\" is any."`
	DefaultScheme  string   `toml:"default_scheme" doc:"Scheme of stored passwords that name none, such as PLAIN-MD5, CRYPT or PLAIN. Dovecot: default_pass_scheme. Default: such passwords cannot be checked."`
	AppPasswords   bool     `toml:"app_passwords" doc:"The query returns app passwords for users of other sources. They are checked first; if none matches, the other sources decide."`
	Connections    int      `toml:"connections" doc:"Size of the connection pool for each server. Default: 4."`
	Timeout        Duration `toml:"timeout" doc:"How long one query may take before the next server is tried. Default: 2s."`
}

// OIDC is one OpenID issuer.
type OIDC struct {
	Issuer        string   `toml:"issuer" doc:"The issuer's URL, as in the iss claim."`
	Audience      []string `toml:"audience" doc:"Accepted values of the aud claim."`
	Check         string   `toml:"check" doc:"How tokens are verified: jwt (by signature), introspection (by a request to the issuer, RFC 7662) or tokeninfo (Google). Default: jwt."`
	URL           string   `toml:"url" doc:"URL of the issuer's keys, or of its introspection or tokeninfo endpoint. Default: from OIDC discovery."`
	ClientID      string   `toml:"client_id" doc:"Client ID for introspection."`
	SecretFile    string   `toml:"client_secret_file" doc:"File that holds the secret of client_id."`
	Scope         string   `toml:"scope" doc:"Scope that a token must have. Default: any."`
	Name          string   `toml:"name" doc:"Claim with the user's name, which users must not be able to choose. email counts only if the issuer has verified it. Default: preferred_username, with each account bound to the sub of its first token."`
	Groups        string   `toml:"groups" doc:"Claim with additional groups. They apply for the whole session."`
	AcceptUnknown bool     `toml:"accept_unknown" doc:"Accept users who are in neither the users file nor LDAP nor SQL: those of unknown_domains or, without that key, those who have a mailbox."`

	UnknownDomains []string `toml:"unknown_domains" doc:"Domains whose users accept_unknown admits, with or without a mailbox. \"*\" admits every name of the issuer."`
	AllowAdmins    bool     `toml:"allow_admins" doc:"Accept tokens for administrators, and for proxies that no directory or database knows. Set it only if users cannot choose the claim in name."`
	AllowIDTokens  bool     `toml:"allow_id_tokens" doc:"Accept ID tokens as well as access tokens."`
}

// Kerberos is who holds tickets.
type Kerberos struct {
	Keytab        string `toml:"keytab" doc:"Keytab with imap/HOST, pop/HOST and sieve/HOST for the host name that clients use, the same on all frontends behind that name. Reloaded when it changes. Empty: Kerberos is off."`
	Realm         string `toml:"realm" doc:"Realm of the users. Others are refused."`
	Name          string `toml:"name" doc:"Maps a principal to a user name: %n is the principal without its realm. Example with virtdomains: %n@example.org."`
	AcceptUnknown bool   `toml:"accept_unknown" doc:"Accept users who are in neither the users file nor LDAP nor SQL."`
}

func (b Kerberos) validate(k *checker) {
	if b.Keytab == "" {
		return
	}
	k.readable("users.kerberos.keytab", b.Keytab)
	if b.Realm == "" {
		k.add("users.kerberos.realm", `write it like "EXAMPLE.ORG"`, "is empty")
	}
	k.template("users.kerberos.name", b.Name, "")
}

func (o OIDC) validate(k *checker, key string) {
	for name, text := range map[string]string{"issuer": o.Issuer, "url": o.URL} {
		u, err := url.Parse(text)
		switch {
		case text == "" && name == "url":
		case err != nil || u.Host == "" || u.Scheme != "https" && !Loopback(net.JoinHostPort(u.Hostname(), "1")):
			k.add(key+"."+name, "write it like https://login.example.org", "%q is not an https address", text)
		}
	}
	if len(o.Audience) == 0 {
		k.add(key+".audience", "specify the client ID that mail clients use at the issuer", "is empty, so a token issued for any application would open mailboxes")
	}
	if o.Check != "" {
		k.oneOf(key+".check", o.Check, "jwt", "introspection", "tokeninfo")
	}
	if o.Check == "introspection" && (o.ClientID == "" || o.SecretFile == "") {
		k.add(key+".client_id", "set client_id and client_secret_file", "check = \"introspection\" needs client credentials")
	}
	if o.Check == "tokeninfo" && o.URL == "" {
		k.add(key+".url", "Google's is https://oauth2.googleapis.com/tokeninfo", "is not set, and issuers do not publish it")
	}
	k.readable(key+".client_secret_file", o.SecretFile)
	if len(o.UnknownDomains) > 0 && !o.AcceptUnknown {
		k.add(key+".unknown_domains", "set accept_unknown, or remove it", "has no effect without accept_unknown")
	}
}

// Sources returns the sources of passwords in the order in which they are asked, each as users.order names it.
func (u *Users) Sources() []string {
	if len(u.Order) > 0 {
		return u.Order
	}
	return u.sources()
}

func (u *Users) sources() []string {
	var list []string
	if u.File != "" {
		list = append(list, "file")
	}
	for _, name := range slices.Sorted(maps.Keys(u.LDAP)) {
		list = append(list, "ldap."+name)
	}
	for _, name := range slices.Sorted(maps.Keys(u.SQL)) {
		if !u.SQL[name].AppPasswords {
			list = append(list, "sql."+name)
		}
	}
	if u.Saslauthd != "" {
		list = append(list, "saslauthd")
	}
	if u.PassThrough {
		list = append(list, "passthrough")
	}
	return list
}

// AppSources returns the databases of app passwords, which are asked before all sources.
func (u *Users) AppSources() []string {
	var list []string
	for _, name := range slices.Sorted(maps.Keys(u.SQL)) {
		if u.SQL[name].AppPasswords {
			list = append(list, "sql."+name)
		}
	}
	return list
}

func (u *Users) validateSources(k *checker) {
	known := u.sources()
	for i, name := range u.Order {
		switch {
		case !slices.Contains(known, name):
			k.add("users.order", "there are "+strings.Join(known, ", "), "lists %q, which is not configured", name)
		case slices.Contains(u.Order[:i], name):
			k.add("users.order", "", "lists %q twice", name)
		}
	}
	if len(u.Order) > 0 {
		for _, name := range known {
			if !slices.Contains(u.Order, name) {
				k.add("users.order", "add it, or remove its configuration", "omits %q, which would never be queried", name)
			}
		}
	}
	k.oneOf("users.admin_scope", u.AdminScope, "all", "domain")
	for _, host := range u.Webmail {
		if _, err := ParsePrefix(host); err != nil {
			k.add("users.webmail_hosts", `write it like "192.0.2.7" or "192.0.2.0/28"`, "%q is neither an address nor a network", host)
		}
	}
	for _, field := range u.Certificate {
		k.oneOf("users.certificate_name", field, "email", "upn", "uid", "cn")
	}
	if u.Remember != "" {
		if d, err := time.ParseDuration(u.Remember); err != nil || d < 0 {
			k.add("users.remember", "", "%q is not a duration: write it like \"5m\", or 0 for never", u.Remember)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(u.LDAP)) {
		u.LDAP[name].validate(k, keyPath([]string{"users", "ldap", name}))
	}
	u.validateOIDC(k)
	u.Kerberos.validate(k)
	for _, name := range slices.Sorted(maps.Keys(u.SQL)) {
		u.SQL[name].validate(k, keyPath([]string{"users", "sql", name}))
	}
}

func (u *Users) validateOIDC(k *checker) {
	asked, open := 0, false
	for _, name := range slices.Sorted(maps.Keys(u.OIDC)) {
		o, key := u.OIDC[name], keyPath([]string{"users", "oidc", name})
		o.validate(k, key)
		if o.Check != "" && o.Check != "jwt" {
			if asked++; asked == 2 {
				k.add(key+".check", "an opaque token does not identify its issuer", "only one issuer can be queried")
			}
		}
		open = open || o.AcceptUnknown
	}
	knows := slices.ContainsFunc(u.sources(), func(s string) bool { return s != "saslauthd" && s != "passthrough" })
	if u.Kerberos.Keytab != "" && !u.Kerberos.AcceptUnknown && !knows && len(u.sources()) > 0 {
		k.add("users.kerberos", "set accept_unknown", "no user could log in with a ticket: saslauthd and passthrough cannot look up users without a password")
	}
	if len(u.OIDC) > 0 && !open && !knows {
		k.add("users.oidc", "set accept_unknown, or configure a file, directory or database that lists the users", "no user could log in: no source can look up the users of the tokens")
	}
}

func (s SQL) validate(k *checker, key string) {
	k.urls(key+".urls", s.URLs, "postgres", "mysql", "postgresql", "mariadb")
	for _, text := range s.URLs {
		if u, err := url.Parse(text); err == nil && u.User != nil {
			if _, ok := u.User.Password(); ok {
				k.add(key+".urls", "put it in a file that only murderd can read, and set password_file to that file", "contains a password")
			}
		}
	}
	k.readable(key+".ca_file", s.CAFile)
	k.readable(key+".password_file", s.PasswordFile)
	if _, err := template.ParseQuery(s.Query, func(int) string { return "?" }); err != nil {
		k.add(key+".query", "", "%v", err)
	}
	if s.DefaultScheme != "" && !pwhash.IsScheme(s.DefaultScheme) {
		k.add(key+".default_scheme", "write Dovecot's name, such as PLAIN-MD5, CRYPT or PLAIN", "%q is not a known password scheme", s.DefaultScheme)
	}
	k.connections(key, s.Connections, s.Timeout)
}

// userInfo finds a password in a URL that may not parse.
var userInfo = regexp.MustCompile(`(//[^:/]*):.*@`)

// urls checks the servers of a source.
func (k *checker) urls(key string, list []string, schemes ...string) {
	if len(list) == 0 {
		k.add(key, `write it like ["`+schemes[0]+`://server.example.org"]`, "is empty")
	}
	for _, text := range list {
		u, err := url.Parse(text)
		if err != nil || !slices.Contains(schemes, u.Scheme) || u.Host == "" && u.Scheme != "ldapi" {
			k.add(key, "", "%q is not a server address: want %s://HOST", userInfo.ReplaceAllString(text, "$1:***@"), strings.Join(schemes, "://HOST or "))
		}
	}
}

func (k *checker) template(key, text, more string) {
	if _, err := template.Parse(text, more); err != nil {
		k.add(key, "", "%v", err)
	}
}

func (k *checker) connections(key string, n int, timeout Duration) {
	if n < 0 || n > 1000 {
		k.add(key+".connections", "", "%d is out of range: want 1 to 1000", n)
	}
	if d := timeout.Duration; d != 0 && (d < 100*time.Millisecond || d > 4*time.Second) {
		k.add(key+".timeout", "mail clients time out quickly", "%s is out of range: want 100ms to 4s", timeout)
	}
}
