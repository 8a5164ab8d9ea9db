package daemon

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"murder/internal/config"
)

func TestConfigImport(t *testing.T) {
	dir := t.TempDir()
	imapd, to, secrets := filepath.Join(dir, "imapd.conf"), filepath.Join(dir, "murderd.toml"), filepath.Join(dir, "secrets")
	os.WriteFile(imapd, []byte("servername: fe1.example.org\nproxy_authname: murder\nproxy_password: sesame\nallowplaintext: yes\nsasl_pwcheck_method: saslauthd\nxyz: 1\n"), 0o600)
	services := filepath.Join(dir, "cyrus.conf")
	os.WriteFile(services, []byte("SERVICES {\n  imap cmd=\"proxyd\" listen=\"1143\"\n}\n"), 0o600)
	var notes strings.Builder
	root := newRoot()
	root.SetErr(&notes)
	args := []string{"config", "import", "--imapd-conf", imapd, "--cyrus-conf", services, "--secrets", secrets, "--write", to}
	root.SetArgs(args)
	if err := root.Execute(); err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(notes.String(), "imapd.conf:6: xyz: 1: no counterpart here") {
		t.Error(notes.String())
	}
	c, err := config.Load(to)
	if err != nil {
		data, _ := os.ReadFile(to)
		t.Fatalf("%v\n%s", err, data)
	}
	if data, _ := os.ReadFile(c.Backends.Default.PasswordFile); string(data) != "sesame\n" || c.IMAP.Listen[0] != ":1143" {
		t.Errorf("%q %v", data, c.IMAP.Listen)
	}
	root.SetArgs(args)
	if err := root.Execute(); err == nil || !strings.Contains(err.Error(), "already exists") {
		t.Errorf("an existing file was replaced: %v", err)
	}
}

// Empty files are what a failed copy leaves.
func TestConfigImportOfNothing(t *testing.T) {
	empty := filepath.Join(t.TempDir(), "empty.conf")
	os.WriteFile(empty, nil, 0o600)
	var notes strings.Builder
	root := newRoot()
	root.SetOut(io.Discard)
	root.SetErr(&notes)
	root.SetArgs([]string{"config", "import", "--imapd-conf", empty, "--cyrus-conf", empty})
	if err := root.Execute(); err != nil || !strings.Contains(notes.String(), empty+": has no options") || !strings.Contains(notes.String(), empty+": names no service") {
		t.Errorf("%v %s", err, notes.String())
	}
}

// Backends of a master sign on at ours as they did before.
func TestConfigImportOfBackends(t *testing.T) {
	dir := t.TempDir()
	file := func(name, text string) string {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	master := file("master.conf", "servername: mupdate.example.org\nadmins: murder\n")
	login := "mupdate_authname: murder\nmupdate_password: sesame\nservername: "
	to := filepath.Join(dir, "murderd.toml")
	var notes strings.Builder
	root := newRoot()
	root.SetErr(&notes)
	root.SetArgs([]string{"config", "import", "--imapd-conf", master, "--secrets", filepath.Join(dir, "secrets"), "--write", to,
		"--backend", file("be1.conf", login+"127.0.0.1\n"), "--backend", file("be2.conf", login+"127.0.0.2\n") + "=3.4", "--backend", file("be3.conf", login+"127.0.0.3\n") + "=3.12"})
	if err := root.Execute(); err != nil {
		t.Fatal(err)
	}
	c, err := config.Load(to)
	if err != nil {
		t.Fatal(err)
	}
	if id := c.MUPDATE.Identities["murder"]; id.Role != "backend" || len(c.MUPDATE.Peers) != 3 || c.MUPDATE.Peers["127.0.0.2"].Order != "octet" {
		t.Errorf("%+v, notes %s", c.MUPDATE, notes.String())
	}
	frontend := file("fe.conf", "mupdate_server: x\n")
	root.SetArgs([]string{"config", "import", "--imapd-conf", frontend, "--cyrus-conf", file("fe-cyrus.conf", "SERVICES {\n imap cmd=\"imapd\" listen=\"imap\"\n}\n"), "--backend", master})
	if err := root.Execute(); err == nil || !strings.Contains(err.Error(), "no MUPDATE master") {
		t.Errorf("a frontend took backends: %v", err)
	}
}

// A second import does not replace the password that a running node signs on with.
func TestImportKeepsPasswords(t *testing.T) {
	dir := t.TempDir()
	secret := filepath.Join(dir, "backends")
	write := func(to, password string) error {
		return writeImported(filepath.Join(dir, to), nil, map[string]string{secret: password})
	}
	if err := errors.Join(write("first.toml", "sesame"), write("again.toml", "sesame")); err != nil {
		t.Fatal(err)
	}
	if err := write("other.toml", "barley"); err == nil || !strings.Contains(err.Error(), secret+" contains a different password") {
		t.Errorf("with another password: %v", err)
	}
	if data, _ := os.ReadFile(secret); string(data) != "sesame\n" {
		t.Errorf("the file holds %q", data)
	}
}

func TestImportOfAWrongVersion(t *testing.T) {
	if _, err := readBackends([]string{"be1.conf=3,4"}); err == nil || !strings.Contains(err.Error(), `"3,4" is no version`) {
		t.Error(err)
	}
}
