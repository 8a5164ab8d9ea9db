package process

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/klauspost/compress/zstd"

	api "murder/cluster/admin"
	"murder/test/kit/harness"
	"murder/test/kit/mupdateline"
	"murder/test/kit/safety"
)

// registrySite is a coordinator and a frontend, which both serve MUPDATE.
type registrySite struct {
	*harness.Cluster
	t *testing.T
}

func (s registrySite) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s registrySite) ctl(args ...string) string {
	s.t.Helper()
	out, err := s.Murderctl(s.t.Context(), "c1", args...)
	s.must(err)
	return string(out)
}

func (s registrySite) accepts(node, authname, password string) bool {
	c, err := mupdateline.Login(s.Addr(node, "mupdate"), authname, password)
	if err == nil {
		c.Close()
	}
	return err == nil
}

func (s registrySite) await(what string, condition func() bool) {
	s.t.Helper()
	for end := time.Now().Add(20 * time.Second); !condition(); <-time.After(20 * time.Millisecond) {
		if time.Now().After(end) {
			s.t.Fatal("timed out waiting until " + what)
		}
	}
}

// reload appends to a node's configuration.
func (s registrySite) reload(node, text string) {
	file := s.Env(strings.ToUpper(node) + "_CONFIG")
	old, err := os.ReadFile(file)
	s.must(err)
	s.must(os.WriteFile(file, append(old, text...), 0o600))
	s.must(s.Signal(node, syscall.SIGHUP))
}

// A compromised backend is turned off, so no login with the new password retires the leaked one.
func TestRevokeBackendPassword(t *testing.T) {
	t.Parallel()
	s := registrySite{harness.Start(t, harness.Options{Coordinators: 1, Frontends: 1, Args: []string{"--demo-backends", "0"}}), t}
	var added, unused, rotated api.BackendCredentials
	s.must(s.MurderctlJSON(t.Context(), "c1", &added, "backend", "add", "be9", "--host", "127.0.0.1", "--imap", "1"))
	s.must(s.MurderctlJSON(t.Context(), "c1", &unused, "backend", "rotate-password", "be9"))
	if _, err := s.Murderctl(t.Context(), "c1", "backend", "rotate-password", "be9", "--revoke", "--grace", "1h"); err == nil {
		t.Error("--revoke was accepted with --grace")
	}
	s.must(s.MurderctlJSON(t.Context(), "c1", &rotated, "backend", "rotate-password", "be9", "--revoke"))
	for _, node := range []string{"c1", "f1"} {
		if s.accepts(node, added.Authname, added.Password) || s.accepts(node, added.Authname, unused.Password) {
			t.Errorf("%s: %s accepts a revoked password", safety.Violation, node)
		}
	}
	if !s.accepts("f1", added.Authname, rotated.Password) {
		t.Error("the new password is refused")
	}
}

func TestBackendRegistry(t *testing.T) {
	t.Parallel()
	s := registrySite{harness.Start(t, harness.Options{Coordinators: 1, Frontends: 1, Args: []string{"--demo-backends", "0"}}), t}
	var added, rotated api.BackendCredentials
	s.must(s.MurderctlJSON(t.Context(), "c1", &added, "backend", "add", "be9", "--host", "127.0.0.1", "--imap", "1", "--weight", "3"))
	s.must(s.MurderctlJSON(t.Context(), "c1", &rotated, "backend", "rotate-password", "BE9"))
	login := added.Authname
	if !s.accepts("f1", login, added.Password) || !s.accepts("f1", login, rotated.Password) || s.accepts("c1", login, added.Password) {
		t.Error("both passwords must work until the new one is used, and no longer")
	}

	backup := filepath.Join(t.TempDir(), "backup")
	s.ctl("backup", "save", backup)
	data, err := os.ReadFile(backup)
	s.must(err)
	z, err := zstd.NewReader(strings.NewReader(string(data[strings.Index(string(data), "murder-snapshot")+16:])))
	s.must(err)
	defer z.Close()
	if plain, err := io.ReadAll(z); !strings.Contains(string(plain), "{SCRAM-SHA-1}") || strings.Contains(string(plain)+s.Logs(1000), rotated.Password) {
		t.Errorf("the backup must have the verifier, and neither it nor a log the password (%v)", err)
	}

	open, err := mupdateline.Login(s.Addr("c1", "mupdate"), login, rotated.Password)
	s.must(err)
	defer open.Close()
	if _, err := open.Do("RESERVE", "user.a", "other!default"); err == nil {
		t.Error("the identity may write for another server")
	}
	s.ctl("backend", "remove", "be9", "--yes")
	if _, err := open.Do("RESERVE", "user.a", "be9!default"); err == nil || s.accepts("f1", login, rotated.Password) {
		t.Error("a removed backend may still write or log in")
	}
	if s.ctl("backup", "restore", backup, "--yes"); s.accepts("c1", login, rotated.Password) {
		t.Error("the restore has revived the password of a removed backend")
	}
	s.must(s.MurderctlJSON(t.Context(), "c1", &rotated, "backend", "add", "be9", "--host", "127.0.0.1", "--imap", "1", "--weight", "3"))

	s.reload("f1", "\n[backends.servers.be9]\nweight = 7\ndrain = true\n")
	s.await("the file takes precedence", func() bool {
		list := s.ctl("backend", "list", "-o", "wide")
		return strings.Contains(list, "7 (file)") && strings.Contains(list, "yes (file)") && strings.Contains(list, "127.0.0.1 (registry)") &&
			strings.Contains(list, "2003 (default)")
	})
	second := filepath.Join(t.TempDir(), "second")
	s.must(os.WriteFile(second, []byte("two\r\n"), 0o600))
	s.reload("c1", fmt.Sprintf("\n[mupdate.identities.be9]\nrole = \"backend\"\nservers = [\"be9\"]\npassword = \"one\"\nsecond_password_file = %q\n", second))
	s.await("the identity is loaded", func() bool { return strings.Contains(s.ctl("backend", "list", "-o", "wide"), "be9 (file") })
	if !s.accepts("c1", "be9", "one") || !s.accepts("c1", "be9", "two") || s.accepts("c1", "be9", rotated.Password) {
		t.Error("the file's identity must have both its passwords, and take precedence")
	}
}
