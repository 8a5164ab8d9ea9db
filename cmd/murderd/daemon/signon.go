package daemon

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"murder/internal/auth"
	"murder/internal/auth/kerberos"
	"murder/internal/auth/oidc"
	"murder/internal/auth/sql"
	"murder/internal/config"
	"murder/proxy/imap"
)

// What the configuration leaves open of a remote source.
const (
	sourceConnections = 4
	sourceTimeout     = 2 * time.Second
	sourceRemember    = 5 * time.Second
	loginTimeout      = 5 * time.Second // how long a source may answer nobody; more if the operator gives one question more
)

// remote is what is asked over connections of its own.
type remote interface {
	Down() map[string]error // servers that do not answer
	Unavailable() bool      // logins fail, because no server is left for them
	Retry(context.Context)  // asks those again
}

// retry asks the servers that are left out how they are now. It is short: a node's status is due within a second.
func (u *users) retry() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second/2)
	defer cancel()
	var all sync.WaitGroup
	for _, r := range u.remotes {
		all.Go(func() { r.Retry(ctx) })
	}
	all.Wait()
}

// openSources opens all that knows passwords, in the order in which it is asked.
func (d *daemon) openSources() (auth.Source, error) {
	c := &d.cfg.Users
	var sources []auth.Source
	if c.AppPasswords != "" {
		apps, err := auth.OpenAppPasswords(c.AppPasswords, canonical(&d.cfg.Namespace), d.log)
		if err != nil {
			return nil, err
		}
		apps.Revocations = d.revocations
		d.users.apps.Store(apps)
		sources = append(sources, auth.Named{Name: "app_passwords", Source: apps, Apps: true})
	}
	apps := c.AppSources()
	for i, name := range slices.Concat(apps, c.Sources()) {
		source, err := d.openSource(name)
		if err != nil {
			return nil, err
		}
		sources = append(sources, auth.Named{Name: name, Source: source, Apps: i < len(apps)})
	}
	return auth.Chain(sources...), nil
}

// openSource opens a source of passwords as users.order names it. It connects to nothing: an outage must not
// keep a frontend from starting.
func (d *daemon) openSource(name string) (auth.Source, error) {
	c := &d.cfg.Users
	kind, table, _ := strings.Cut(name, ".")
	switch kind {
	case "file":
		return d.users.file, nil
	case "saslauthd":
		return d.remember(name, &auth.Saslauthd{Path: c.Saslauthd, Virtual: d.cfg.Namespace.VirtDomains}, 0, 0), nil
	case "passthrough":
		return d.remember(name, &imap.PassThrough{Directory: d.clientDirectory(), Backends: d.backends, Namespace: namespace(&d.cfg.Namespace)}, 0, 5*time.Second), nil
	case "ldap":
		return d.openRemote(name, c.LDAP[table].Timeout, func() (server, error) { return d.openLDAP(name, c.LDAP[table]) })
	case "sql":
		return d.openRemote(name, c.SQL[table].Timeout, func() (server, error) { return d.openSQL(name, c.SQL[table]) })
	}
	return nil, fmt.Errorf("there is no source %q", name)
}

// server is a remote source of passwords.
type server interface {
	auth.Source
	remote
}

func (d *daemon) openRemote(name string, timeout config.Duration, open func() (server, error)) (auth.Source, error) {
	source, err := open()
	if err != nil {
		return nil, fmt.Errorf("users.%s: %w", name, err)
	}
	d.users.remotes[name] = source
	return d.remember(name, source, sourceRemember, timeout.Duration), nil
}

// remember puts a memory before a source: for as long as the operator says, or usual if he says nothing.
// timeout is that of one question, of which a login puts several.
func (d *daemon) remember(name string, source auth.Source, usual, timeout time.Duration) auth.Source {
	c := &d.cfg.Users
	if c.Remember != "" {
		usual, _ = time.ParseDuration(c.Remember) // it has been tried when the file was read
	}
	s := auth.Remember(source, auth.RememberConfig{Name: name, Canonical: canonical(&d.cfg.Namespace),
		Timeout: max(loginTimeout, timeout*5/2), For: usual, Outage: c.RememberOutage.Duration, Metrics: d.reg})
	d.users.memories = append(d.users.memories, s.(forgetful))
	return s
}

type forgetful interface{ Forget(user string) }

// forget makes the next login of a user ask his source, of all users if user is "".
func (u *users) forget(user string) {
	for _, m := range u.memories {
		m.Forget(user)
	}
}

func (d *daemon) openSQL(name string, c config.SQL) (server, error) {
	trust, err := d.certs.Trust("users."+name, c.CAFile)
	if err != nil {
		return nil, err
	}
	source, err := sql.New(sql.Config{
		Name: name, URLs: c.URLs, TLS: trust.Client, AllowPlaintext: c.AllowPlaintext, Query: c.Query, Domains: c.Domains, DefaultScheme: c.DefaultScheme,
		Password: func() (string, error) {
			if c.PasswordFile == "" {
				return "", nil
			}
			return secret(c.PasswordFile, "")
		},
		Connections: cmp.Or(c.Connections, sourceConnections), Timeout: cmp.Or(c.Timeout.Duration, sourceTimeout),
		Logger: d.log, Metrics: d.reg,
	})
	if err == nil && !c.AllowPlaintext {
		trust.RecheckWith(source.Greet)
	}
	return source, err
}

// openFurther returns the mechanisms of tokens and tickets, nil if none is configured.
func (d *daemon) openFurther() (map[string]auth.Mechanism, error) {
	further, c := d.openIssuers(), &d.cfg.Users.Kerberos
	if c.Keytab == "" {
		return further, nil
	}
	tickets, err := kerberos.New(kerberos.Config{Keytab: c.Keytab, Realm: c.Realm, Name: c.Name, AcceptUnknown: c.AcceptUnknown, Logger: d.log})
	if err != nil {
		return nil, fmt.Errorf("users.kerberos: %w", err)
	}
	if further == nil {
		further = map[string]auth.Mechanism{}
	}
	further[auth.GSSAPI] = tickets.Mechanism()
	return further, nil
}

// openIssuers returns the mechanisms of tokens, nil if no issuer is configured.
func (d *daemon) openIssuers() map[string]auth.Mechanism {
	c := &d.cfg.Users
	if len(c.OIDC) == 0 {
		return nil
	}
	trust, _ := d.certs.Trust("users.oidc", "") // only a file can fail
	var list []oidc.Config
	for _, name := range slices.Sorted(maps.Keys(c.OIDC)) {
		o := c.OIDC[name]
		list = append(list, oidc.Config{
			Name: "oidc." + name, Issuer: o.Issuer, Audience: o.Audience, Check: o.Check, URL: o.URL, ClientID: o.ClientID, TLS: trust.Web(name),
			ClientSecret: func() (string, error) { return secret(o.SecretFile, "") },
			Scope:        o.Scope, NameClaim: o.Name, GroupsClaim: o.Groups, AcceptUnknown: o.AcceptUnknown,
			UnknownDomains: o.UnknownDomains, AllowAdmins: o.AllowAdmins, AllowIDTokens: o.AllowIDTokens, Logger: d.log, Metrics: d.reg,
		})
	}
	issuers := oidc.New(list...)
	trust.RecheckWith(issuers.Greet)
	d.users.remotes["oidc"] = issuers
	return oidc.Mechanisms(issuers, func(conn auth.Conn) bool { return conn.Protocol != "lmtp" && (c.AllowPlaintext || conn.Private()) })
}
