package cyrusimport

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"murder/internal/config"
)

func conf(t *testing.T, name, text string) []Option {
	t.Helper()
	file := filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	options, err := ReadIMAPDConf(file)
	if err != nil {
		t.Fatal(err)
	}
	return options
}

// A master's options become a coordinator's, and what has no counterpart is named by kind.
func TestMasterImport(t *testing.T) {
	options := conf(t, "imapd.conf", "servername: mupdate.example.org\nadmins: cyrus murder\nallowplaintext: yes\nsasl_mech_list: PLAIN DIGEST-MD5\n"+
		"defaultdomain: example.org\nquotawarn: 90\naltnamespace: no\nproxy_password: sesame\nhttpmodules: caldav\nserverlist: be1\n")
	in := translated(t, options, []Service{{Name: "mupdate", Program: "mupdate", Listen: "3905", Master: true}}, "/s")
	want := config.Default(config.Coordinator)
	want.MUPDATE.ServerName, want.MUPDATE.AllowPlaintext, want.Namespace.DefaultDomain = "mupdate.example.org", true, "example.org"
	var got, expected strings.Builder
	if err := errors.Join(in.Config.Dump(&got, true, false), want.Dump(&expected, true, false)); err != nil || got.String() != expected.String() {
		t.Errorf("%v: %s", err, got.String())
	}
	if notes := strings.Join(in.Notes, "\n"); len(in.Notes) > 5 || !strings.Contains(strings.Join(in.Irrelevant, ", "), "quotawarn, altnamespace") || len(in.Secrets) > 0 {
		t.Errorf("%s %v", notes, in.Secrets)
	}
}

func TestBackendImport(t *testing.T) {
	secrets := t.TempDir()
	backend := func(server, login, password, more string) []Option {
		return conf(t, server+".conf", "servername: "+server+"\nmupdate_authname: "+login+"\nmupdate_password: "+password+"\n"+more)
	}
	lookup := func(host string) ([]string, error) {
		if addr, ok := map[string]string{"be1.example": "192.0.2.1", "be2.example": "192.0.2.2"}[host]; ok {
			return []string{addr}, nil
		}
		return nil, errors.New("no such host")
	}
	in := translated(t, nil, []Service{{Program: "mupdate", Listen: "3905", Master: true}}, secrets)
	err := in.AddBackends([]Backend{
		{backend("be1.example", "shared", "sesame", ""), "3.6.1"},
		{backend("be2.example", "shared", "sesame", ""), "3.4"},
		{backend("be3.example", "shared", "sesame", "force_sasl_client_mech: DIGEST-MD5\n"), "3.12.2"},
		{backend("be4.example", "own", "{x}", "improved_mboxlist_sort: yes\n"), "2.5.17"},
		{backend("be5.example", "shared", "other", ""), "3.8"},
		{conf(t, "x.conf", "admins: cyrus\n"), "3.8"},
	}, secrets, lookup)
	if err != nil {
		t.Fatal(err)
	}
	m := in.Config.MUPDATE
	if id := m.Identities["shared"]; id.Role != "backend" || len(id.Servers) > 0 || in.Secrets[id.PasswordFile] != "sesame" {
		t.Errorf("%+v", id)
	}
	if id := m.Identities["own"]; !slices.Equal(id.Servers, []string{"be4.example"}) || id.Order != "mboxsort" || in.Secrets[id.PasswordFile] != "{PLAIN}{x}" {
		t.Errorf("%+v %v", id, in.Secrets)
	}
	if p := m.Peers; len(p) != 2 || !slices.Equal(p["192.0.2.1"].Servers, []string{"be1.example"}) || p["192.0.2.1"].Order != "" || p["192.0.2.2"].Order != "octet" {
		t.Errorf("%+v", p)
	}
	notes := strings.Join(in.Notes, "\n")
	for _, want := range []string{"DIGEST-MD5 is not offered here", `servers = ["be3.example"]`, "another password there", "servername, mupdate_authname and mupdate_password"} {
		if !strings.Contains(notes, want) {
			t.Errorf("no %q in %s", want, notes)
		}
	}
	if strings.Contains(notes, "sesame") || strings.Contains(notes, "mupdate.identities: empty") {
		t.Error(notes)
	}
	usable(t, "backends", in)
}

func TestCyrusOrder(t *testing.T) {
	for version, want := range map[string]string{"2.4.22": "octet", "3.0.18": "octet", "3.4.2-Debian": "octet", "3.6.1-Debian-3.6.1-4+deb12u5": "", "3.12.2": "", "3.10": "", "": ""} {
		if got := Order(version, false); got != want {
			t.Errorf("%s: %q", version, got)
		}
	}
}
