package advice

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"murder/internal/config"
	"murder/internal/tlsconf"
)

// CertificateFiles lists the files that a node of this role loads.
func CertificateFiles(c *config.Config) (uses []tlsconf.Use) {
	if t := c.TLS; t.CertFile != "" {
		uses = append(uses, tlsconf.Use{Table: tlsconf.ServerTable, Paths: tlsconf.Paths{Cert: t.CertFile, Key: t.KeyFile, CA: t.ClientCAFile}})
	}
	// An empty path is listed too, so that a reload can return to the system's CAs.
	trust := func(table, file string, idle bool) {
		uses = append(uses, tlsconf.Use{Table: table, Paths: tlsconf.Paths{CA: file}, Idle: idle})
	}
	if c.Serves() || !c.Console.Optional() && len(c.Console.Listen) > 0 && !c.Users.PassThrough {
		sources := slices.Concat(c.Users.AppSources(), c.Users.Sources())
		slices.Sort(sources)
		for _, source := range slices.Compact(sources) {
			switch kind, name, _ := strings.Cut(source, "."); kind {
			case "ldap":
				l := c.Users.LDAP[name]
				trust("users."+source, l.CAFile, !slices.ContainsFunc(l.URLs, func(url string) bool {
					return strings.HasPrefix(url, "ldaps:") || strings.HasPrefix(url, "ldap:") && !l.AllowPlaintext
				}))
			case "sql":
				trust("users."+source, c.Users.SQL[name].CAFile, c.Users.SQL[name].AllowPlaintext)
			}
		}
	}
	if m := c.Migration; m.Master != "" && m.TLS == "implicit" {
		trust("migration", m.CAFile, false)
	}
	return append(uses, backendFiles(c)...)
}

// backendFiles lists each file once, under the first table that names it.
func backendFiles(c *config.Config) (uses []tlsconf.Use) {
	if !c.Serves() && (!c.Votes() || c.Move.Authname == "") {
		return nil
	}
	add := func(table string, paths tlsconf.Paths, idle bool) {
		if i := slices.IndexFunc(uses, func(u tlsconf.Use) bool { return u.Paths == paths }); i >= 0 {
			uses[i].Idle = uses[i].Idle && idle
		} else if paths.Cert != "" || paths.CA != "" {
			uses = append(uses, tlsconf.Use{Table: table, Paths: paths, Idle: idle})
		}
	}
	def := c.Backends.Default
	backend := func(table string, b config.Backend) {
		plain, verify := cmp.Or(b.TLS, def.TLS) == "none", cmp.Or(b.Verify, def.Verify)
		add(table, tlsconf.Paths{CA: cmp.Or(b.CAFile, def.CAFile)}, plain || verify == "pin" || verify == "none")
		if b.CertFile == "" {
			b = def
		}
		if c.Serves() { // a coordinator may be unable to read the frontends' key
			add(table, tlsconf.Paths{Cert: b.CertFile, Key: b.KeyFile}, plain)
		}
	}
	backend("backends.default", def)
	for _, name := range slices.Sorted(maps.Keys(c.Backends.Servers)) {
		backend("backends.servers."+name, c.Backends.Servers[name])
	}
	return uses
}

// CertificateNotes names the certificate files that expire within 14 days.
func CertificateNotes(c *config.Config) (notes []error) {
	var files tlsconf.Inventory
	_ = files.Follow(CertificateFiles(c)) // a file that cannot be loaded is an error of config check, not a note
	for _, e := range files.List() {
		if e.Soon() && !e.Spare {
			notes = append(notes, fmt.Errorf("%s: %s: %v; renew it", e.Name, e.Use, e.Expiry))
		}
	}
	return notes
}
