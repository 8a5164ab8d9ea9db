package nodesetup

import (
	"crypto/tls"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// example returns a shipped configuration whose files are all in its own directory.
func example(t *testing.T, role string) (dir, file string) {
	t.Helper()
	text, err := os.ReadFile("../../../deploy/examples/" + role + ".toml")
	if err != nil {
		t.Fatal(err)
	}

	dir = t.TempDir()
	file = filepath.Join(dir, "murderd.toml")
	paths := strings.NewReplacer("/etc/murder/secrets", dir, "/etc/murder/tls", dir, "[node]", "[node]\ndata_dir = '"+dir+"/data'")
	if err := os.WriteFile(file, []byte(paths.Replace(string(text))), 0o600); err != nil {
		t.Fatal(err)
	}
	return dir, file
}

func TestFirstNodeGetsItsFilesOnce(t *testing.T) {
	dir, file := example(t, "both")
	if created, err := CreateFiles(file, true); len(created) != 4 || err != nil {
		t.Fatalf("created %q, %v; want two passwords, a key and a certificate", created, err)
	}
	if _, err := tls.LoadX509KeyPair(dir+"/cert.pem", dir+"/key.pem"); err != nil {
		t.Error(err)
	}
	if created, err := CreateFiles(file, true); len(created) != 0 || err != nil {
		t.Errorf("the second run created %q, %v", created, err)
	}
}

func TestExistingSiteGetsNoNewPassword(t *testing.T) {
	for name, c := range map[string]struct {
		role            string
		newSite, hasRun bool
	}{
		"a joining node":       {"both", false, false},
		"--init on a member":   {"coordinator", true, true},
		"--init on a frontend": {"frontend", true, false},
	} {
		dir, file := example(t, c.role)
		if c.hasRun {
			os.MkdirAll(dir+"/data/snapshots", 0o700)
		}
		if created, err := CreateFiles(file, c.newSite); len(created) != 0 || err == nil {
			t.Errorf("%s: created %q, %v; want a refusal", name, created, err)
		}
	}
}
