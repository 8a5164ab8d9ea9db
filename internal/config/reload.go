package config

import (
	"maps"
	"reflect"
	"slices"
	"strings"
)

// reloadable are the keys and tables that a running node applies on SIGHUP. Every other key needs a restart.
// Reload and docs/reference/config.md both follow this list.
var reloadable = []string{
	"node.trusted_accounts",
	"cluster.snapshot_interval", "cluster.snapshot_threshold", "cluster.trailing_logs",
	"console.readers", "console.helpdesk",
	"backup",
	"log.level",
	"tls.cert_file", "tls.key_file", "tls.client_ca_file",
	"users.admins", "users.admin_scope", "users.proxies", "users.ldap.NAME.ca_file", "users.sql.NAME.ca_file",
	"backends.default", "backends.servers",
	"move",
	"failover",
	"replication.timeout",
	"reconcile",
	"mupdate.identities", "mupdate.peers",
	"migration.ca_file",
	"imap.warm_for",
	"lmtp.admins",
	"socketmap.domains",
	"trace",
}

func isReloadable(key []string) bool {
	name := generic(key) + "."
	return slices.ContainsFunc(reloadable, func(prefix string) bool { return strings.HasPrefix(name, prefix+".") })
}

// Changes names the keys that differ between the running configuration and a file. An added or removed table is one name.
type Changes struct {
	Applied     []string
	NeedRestart []string
}

// Reload returns the configuration that a node has after it reloads next, and changes neither.
func (c *Config) Reload(next *Config) (*Config, Changes) {
	m := merger{held: c.heldBack(next)}
	merged := *c
	m.merge(reflect.ValueOf(&merged).Elem(), reflect.ValueOf(*next), nil)
	return &merged, m.Changes
}

// heldBack returns the reloadable keys whose change is only valid together with one that needs a restart.
func (c *Config) heldBack(next *Config) (keys []string) {
	switch {
	case (c.TLS.CertFile == "") != (next.TLS.CertFile == ""): // listeners decide at startup whether they offer TLS
		keys = []string{"tls.cert_file", "tls.key_file", "tls.client_ca_file"}
	case c.TLS.RequireClientCert != next.TLS.RequireClientCert, !slices.Equal(c.Users.Certificate, next.Users.Certificate):
		keys = []string{"tls.client_ca_file"} // under the old rules, a new CA's certificate could name another user
	}
	// The CA of new servers would refuse the old ones.
	for name, ldap := range c.Users.LDAP {
		if !slices.Equal(ldap.URLs, next.Users.LDAP[name].URLs) {
			keys = append(keys, keyPath([]string{"users", "ldap", name, "ca_file"}))
		}
	}
	for name, sql := range c.Users.SQL {
		if !slices.Equal(sql.URLs, next.Users.SQL[name].URLs) {
			keys = append(keys, keyPath([]string{"users", "sql", name, "ca_file"}))
		}
	}
	if c.Migration.Master != next.Migration.Master || c.Migration.TLS != next.Migration.TLS {
		keys = append(keys, "migration.ca_file")
	}
	return keys
}

type merger struct {
	Changes
	held []string
}

// accept records a changed key, and reports whether it is applied.
func (m *merger) accept(key []string) bool {
	name := keyPath(key)
	if !isReloadable(key) || slices.Contains(m.held, name) {
		m.NeedRestart = append(m.NeedRestart, name)
		return false
	}
	m.Applied = append(m.Applied, name)
	return true
}

func (m *merger) merge(running, next reflect.Value, key []string) {
	switch {
	case isValue(running.Type()):
		changed := literal(running) != literal(next) || isDuration(running.Type()) && !running.Equal(next) // see Wait.Explicit
		if changed && m.accept(key) {
			running.Set(next)
		}
	case running.Kind() == reflect.Map:
		m.mergeTables(running, next, key)
	default:
		for i := range running.NumField() {
			m.merge(running.Field(i), next.Field(i), append(slices.Clip(key), running.Type().Field(i).Tag.Get("toml")))
		}
	}
}

// mergeTables replaces the map, because the running one has concurrent readers.
func (m *merger) mergeTables(running, next reflect.Value, key []string) {
	names := mapKeys(running)
	maps.Copy(names, mapKeys(next))
	merged := reflect.MakeMap(running.Type())
	for _, name := range slices.Sorted(maps.Keys(names)) {
		index, at := reflect.ValueOf(name), append(slices.Clip(key), name)
		table, wanted := running.MapIndex(index), next.MapIndex(index)
		switch {
		case table.IsValid() && wanted.IsValid():
			table = reflect.New(table.Type()).Elem()
			table.Set(running.MapIndex(index))
			m.merge(table, wanted, at)
		case m.accept(at):
			table = wanted
		}
		merged.SetMapIndex(index, table)
	}
	running.Set(merged)
}
