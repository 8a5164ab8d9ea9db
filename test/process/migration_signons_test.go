package process

import (
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	adminapi "murder/cluster/admin"
	"murder/test/kit/harness"
	"murder/test/kit/loopback"
	"murder/test/kit/oldmaster"
)

// The status says by which mechanism a backend signs on at any node, and names one that leaves after the greeting.
func TestSignOnsOfAMigration(t *testing.T) {
	t.Parallel()
	old, err := oldmaster.Start()
	if err != nil {
		t.Fatal(err)
	}
	defer old.Close()
	own, err := loopback.Claim()
	if err != nil {
		t.Skip(err)
	}
	defer own.Release()
	file := filepath.Join(t.TempDir(), "old-master")
	if err := os.WriteFile(file, []byte(oldmaster.Password), 0o600); err != nil {
		t.Fatal(err)
	}
	args := []string{"--demo-backends", "0", "--proxy", oldmaster.User + ":" + oldmaster.Password,
		"--backend", "be1.example=" + own.Host(11), "--backend", "be2.example=" + own.Host(12)}
	for _, set := range []string{`master="` + old.Addr() + `"`, `authname="` + oldmaster.User + `"`, `password_file="` + file + `"`} {
		args = append(args, "--set", "c1/migration."+set)
	}
	c := harness.Start(t, harness.Options{Net: own, Coordinators: 1, Frontends: 1, Args: args})
	if out, err := c.Murderctl(t.Context(), "c1", "migrate", "follow", "--yes"); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	await := func(be1, be2 string) {
		t.Helper()
		var s adminapi.MigrationStatus
		for end := time.Now().Add(patience); ; time.Sleep(100 * time.Millisecond) {
			err := c.MurderctlJSON(t.Context(), "c1", &s, "migrate", "status")
			got := map[string]string{}
			for _, b := range s.Backends {
				got[b.Server] = b.SignOn + b.SignOnProblem
			}
			if err == nil && got["be1.example"] == be1 && got["be2.example"] == be2 {
				return
			}
			if time.Now().After(end) {
				t.Fatalf("%+v, %v, want %q and %q", s.Backends, err, be1, be2)
			}
		}
	}
	be1 := &oldmaster.Backend{Server: "be1.example", Master: func() string { return c.Addr("c1", "mupdate") }}
	be2 := &oldmaster.Backend{Server: "be2.example", Master: func() string { return old.Addr() }}
	for _, err := range []error{be1.Create("user.a", ""), be2.Create("user.b", "")} {
		if err != nil {
			t.Fatal(err)
		}
	}
	await("PLAIN", "")
	from := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(own.Host(12))}}
	nc, err := from.Dial("tcp", c.Addr("f1", "mupdate"))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := nc.Read(make([]byte, 1)); err != nil {
		t.Error(err)
	}
	nc.Close()
	await("PLAIN", "1 failed attempts: left after the greeting")
}
