package process

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	adminapi "murder/cluster/admin"
	"murder/test/kit/harness"
	"murder/test/kit/oldmaster"
)

// A Cyrus frontend counts as led over when it follows any node of ours, and only then.
func TestFrontendsOfAMigration(t *testing.T) {
	t.Parallel()
	old, err := oldmaster.Start()
	if err != nil {
		t.Fatal(err)
	}
	defer old.Close()
	file := filepath.Join(t.TempDir(), "old-master")
	if err := os.WriteFile(file, []byte(oldmaster.Password), 0o600); err != nil {
		t.Fatal(err)
	}
	args := []string{"--demo-backends", "0"}
	for _, set := range []string{`master="` + old.Addr() + `"`, `authname="` + oldmaster.User + `"`, `password_file="` + file + `"`, `frontends=["127.0.0.1", "192.0.2.9"]`} {
		args = append(args, "--set", "c1/migration."+set)
	}
	c := harness.Start(t, harness.Options{Coordinators: 1, Frontends: 1, Args: args})
	if out, err := c.Murderctl(t.Context(), "c1", "migrate", "follow", "--yes"); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	await := func(follow ...bool) {
		t.Helper()
		var s adminapi.MigrationStatus
		for end := time.Now().Add(patience); ; time.Sleep(100 * time.Millisecond) {
			err := c.MurderctlJSON(t.Context(), "c1", &s, "migrate", "status")
			if err == nil && len(s.Frontends) == 2 && s.Frontends[0].Follows == follow[0] && s.Frontends[1].Follows == follow[1] {
				return
			}
			if time.Now().After(end) {
				t.Fatalf("%+v, %v, want %v", s.Frontends, err, follow)
			}
		}
	}
	await(false, false)
	frontend := session(t, c.Addr("f1", "mupdate"), admin)
	if _, err := frontend.Do("UPDATE"); err != nil {
		t.Fatal(err)
	}
	await(true, false)
	if out, err := c.Murderctl(t.Context(), "c1", "migrate", "status"); err != nil || !strings.Contains(string(out), "1 of 2 follow this cluster, not yet 192.0.2.9") {
		t.Errorf("%v: %s", err, out)
	}
	frontend.Close()
	await(false, false)
}
