package config

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// Who goes back to a version hears beforehand what it does not know: a key, a table of its own, a key of a server whose name
// the operator chose, and one that is written inline.
func TestUnknownTo(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "murderd.toml")
	text := `[node]
role = "frontend"
[backends.default]
authname = "murder"
[backends.servers."be1.example.org"]
imap = 1143
later = 1119
[backends.servers.be2]
socket = { owner = "x" }
[users.later.staff]
urls = ["ldap://127.0.0.1"]
[later]
listen = [":119"]
`
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, version := range []string{"0.6.0", "v0.6.0", "850c4fa9", "850c4fa9-dirty"} {
		found, err := UnknownTo(version, file)
		if err != nil {
			t.Fatal(err)
		}
		var keys []string
		for _, p := range found {
			keys = append(keys, p.Key)
			if p.Line == 0 {
				t.Errorf("%s: no place", p.Key)
			}
		}
		if got, want := strings.Join(keys, " "), `backends.servers."be1.example.org".later backends.servers.be2.socket later users.later`; got != want {
			t.Errorf("%s: %s, want %s", version, got, want)
		}
	}
	if _, err := UnknownTo("0.5.0", file); err == nil || !strings.Contains(err.Error(), "want 0.6.0") {
		t.Errorf("unknown version: %v", err)
	}
}

// A version that comes after a newer one passes over what only that one knew, and still finds mistakes.
func TestKeysOfNewerVersion(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	head := "[node]\nid = \"c1\"\ndata_dir = \"" + dir + "\"\n"
	newer := "[tomorrow.\"a.b\"]\nwhen = 1\n[cluster]\nfaster = true\nvoters = 5\n"
	if _, _, err := examine([]byte(head+newer), "f"); err == nil {
		t.Error("unknown keys are taken although no newer version has run here")
	}
	if err := os.WriteFile(filepath.Join(dir, keysFile), []byte("cluster.faster\ntomorrow.NAME.when\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	c, passed, err := examine([]byte(head+newer), "f")
	if err != nil || c.Cluster.Voters != 5 || len(passed) != 2 || !strings.Contains(passed[0].Error(), "newer version") {
		t.Fatalf("%v, %v", passed, err)
	}
	if err := c.Remember(); err != nil {
		t.Fatal(err)
	}
	if keys := newerKeys(dir); !passedOver([]string{"cluster", "faster"}, keys) || !passedOver([]string{"users", "ldap", "x.y", "urls"}, keys) {
		t.Errorf("not remembered: %v", keys)
	}
	if _, _, err := examine([]byte(head+"[cluster]\nfaster = true\nvoter = 5\n"), "f"); err == nil || strings.Contains(err.Error(), "faster") || !strings.Contains(err.Error(), "voter") {
		t.Errorf("a mistake beside it: %v", err)
	}
}
