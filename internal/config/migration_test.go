package config

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestMigration(t *testing.T) {
	file := filepath.Join(t.TempDir(), "password")
	if err := os.WriteFile(file, []byte("secret\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	good := Migration{Master: "192.0.2.1", Authname: "murder", PasswordFile: file, TLS: "none"}
	for _, c := range []struct {
		role, want string
		change     func(*Migration)
	}{
		{Coordinator, "", func(*Migration) {}},
		{Coordinator, "", func(m *Migration) { *m = Migration{TLS: "none"} }},
		{Coordinator, "", func(m *Migration) { m.Master, m.TLS, m.Mechs = "[2001:db8::1]:3905", "implicit", []string{"plain"} }},
		{Agent, "does not use it", func(*Migration) {}},
		{Coordinator, "is not an address", func(m *Migration) { m.Master = "mupdate.example.org/tls" }},
		{Coordinator, "is not an address", func(m *Migration) { m.Master = "mupdate.example.org:mupdate" }},
		{Coordinator, "migration.authname", func(m *Migration) { m.Authname = "" }},
		{Coordinator, "migration.password_file", func(m *Migration) { m.PasswordFile = "" }},
		{Coordinator, "cannot read", func(m *Migration) { m.PasswordFile += "x" }},
		{Coordinator, "do not belong", func(m *Migration) { m.PasswordFile, m.Password = "", "secret" }},
		{Coordinator, "migration.mechs", func(m *Migration) { m.Mechs = []string{"DIGEST-MD5"} }},
		{Coordinator, "", func(m *Migration) { m.Frontends = []string{"fe1.example.org", "192.0.2.7", "2001:db8::7"} }},
		{Coordinator, "neither a host name nor an address", func(m *Migration) { m.Frontends = []string{"fe1.example.org:143"} }},
		{Coordinator, "migration.tls", func(m *Migration) { m.TLS = "starttls" }},
	} {
		conf := Default(c.role)
		conf.Migration = good
		c.change(&conf.Migration)
		k := &checker{}
		conf.validateMigration(k)
		if said := k.problems.Error(); (len(k.problems) > 0) != (c.want != "") || !strings.Contains(said, c.want) {
			t.Errorf("%s, %+v: %q, want %q", c.role, conf.Migration, said, c.want)
		}
	}
}
