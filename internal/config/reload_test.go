package config

import (
	"reflect"
	"slices"
	"strings"
	"testing"
)

func values(c *Config) map[string]string {
	all := map[string]string{}
	walk(reflect.ValueOf(*c), reflect.ValueOf(*c), nil, "", func(e entry) {
		if !e.table {
			all[keyPath(e.key)] = literal(e.value)
		}
	})
	return all
}

// changeAll gives every key another value.
func changeAll(v reflect.Value) {
	switch kind := v.Kind(); {
	case kind == reflect.Struct:
		for i := range v.NumField() {
			changeAll(v.Field(i))
		}
	case kind == reflect.Map:
		table := reflect.New(v.Type().Elem()).Elem()
		changeAll(table)
		v.SetMapIndex(reflect.ValueOf(sample), table)
	case kind == reflect.Slice:
		v.Set(reflect.Append(v, reflect.Zero(v.Type().Elem())))
	case kind == reflect.Bool:
		v.SetBool(!v.Bool())
	case v.CanInt():
		v.SetInt(v.Int() + 1)
	case v.CanUint():
		v.SetUint(v.Uint() + 1)
	default:
		v.SetString(v.String() + "x")
	}
}

func TestReloadAppliesOrNamesEveryKey(t *testing.T) {
	running, next := withSamples(Default(Both)), withSamples(Default(Both))
	changeAll(reflect.ValueOf(next).Elem())
	before, wanted := values(running), values(next)
	merged, changes := running.Reload(next)
	for key, got := range values(merged) {
		applied, pending := slices.Contains(changes.Applied, key), slices.Contains(changes.NeedRestart, key)
		if applied == pending || applied && got != wanted[key] || pending && got != before[key] {
			t.Errorf("%s = %s: applied %v, needs a restart %v", key, got, applied, pending)
		}
	}
	if !reflect.DeepEqual(values(running), before) {
		t.Error("the running configuration was changed in place")
	}
	if _, again := merged.Reload(next); again.Applied != nil || !slices.Equal(again.NeedRestart, changes.NeedRestart) {
		t.Errorf("the same file again: %+v", again)
	}
	for _, key := range reloadable {
		if _, ok := typeOf(strings.Split(key, ".")); !ok {
			t.Errorf("%s is declared as reloadable, but does not exist", key)
		}
	}
}

func TestReloadChanges(t *testing.T) {
	base := func() *Config {
		c := Default(Frontend)
		c.TLS.CertFile, c.Backends.Servers = "old.pem", map[string]Backend{"be1": {}}
		c.Users.SQL = map[string]SQL{"db": {}}
		return c
	}
	for name, c := range map[string]struct {
		edit             func(*Config)
		applied, pending string
	}{
		"empty list":  {func(c *Config) { c.Users.Admins = []string{} }, "", ""},
		"certificate": {func(c *Config) { c.TLS.CertFile = "new.pem" }, "tls.cert_file", ""},
		"TLS off":     {func(c *Config) { c.TLS.CertFile = "" }, "", "tls.cert_file"},
		"CA":          {func(c *Config) { c.Users.SQL["db"] = SQL{CAFile: "ca.pem"} }, "users.sql.db.ca_file", ""},
		"CA and server": {func(c *Config) { c.Users.SQL["db"] = SQL{CAFile: "ca.pem", URLs: []string{"new"}} },
			"", "users.sql.db.urls users.sql.db.ca_file"},
		"CA and names": {func(c *Config) { c.TLS.ClientCAFile, c.Users.Certificate = "ca.pem", []string{"upn"} },
			"", "tls.client_ca_file users.certificate_name"},
		"tables": {func(c *Config) {
			c.Backends.Servers, c.Users.LDAP = map[string]Backend{"be2.example": {}}, map[string]LDAP{"ad": {}}
		},
			`backends.servers.be1 backends.servers."be2.example"`, "users.ldap.ad"},
	} {
		next := base()
		c.edit(next)
		merged, got := base().Reload(next)
		if strings.Join(got.Applied, " ") != c.applied || strings.Join(got.NeedRestart, " ") != c.pending {
			t.Errorf("%s: %+v", name, got)
		}
		if !reflect.DeepEqual(merged.Backends.Servers, next.Backends.Servers) || len(merged.Users.LDAP) > 0 {
			t.Errorf("%s: backends %v, directories %v", name, merged.Backends.Servers, merged.Users.LDAP)
		}
	}
}
