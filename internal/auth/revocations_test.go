package auth

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// The digests are in Raft logs and backups. Python's hashlib.pbkdf2_hmac gives the same.
func TestDigestIsStable(t *testing.T) {
	for stored, want := range map[string]string{"{PLAIN}tulip": "6c8d12727ac5d02ad6be43bfa27bd0f8", "{SSHA256}c2FsdGVk": "eec428ed1879aa4fa7074f4bac68f871"} {
		if got := Digest("jane", stored); got != want {
			t.Errorf("%s: %s, want %s", stored, got, want)
		}
	}
	for _, user := range []string{" Jane", "jane@example.org", "jane%example.org"} {
		if Digest(user, "!$2a$x") != Digest("jane", "$2a$x") {
			t.Errorf("%q has another digest", user)
		}
	}
}

// staleFrontend has files that know nothing of the cluster's revocations.
type staleFrontend struct {
	*Mechanisms
	users   *File
	apps    *AppFile
	app     string // jane's app password
	revoked map[string]bool
}

func newStaleFrontend(t *testing.T) *staleFrontend {
	same := func(name string) (string, error) { return name, nil }
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	f, dir := &staleFrontend{revoked: map[string]bool{}}, t.TempDir()
	password, line := NewAppPassword("jane", "phone", "")
	must(os.WriteFile(filepath.Join(dir, "users"), []byte("jane:{PLAIN}old:@admin\nbob:{PLAIN}bob\n"), 0o600))
	must(AddAppPassword(filepath.Join(dir, "apps"), same, line))

	users, err := OpenFile(filepath.Join(dir, "users"), same, nil)
	must(err)
	apps, err := OpenAppPasswords(filepath.Join(dir, "apps"), same, nil)
	must(err)
	directory, err := NewUsers(User{Account: Account{Name: "jane"}, Password: "{PLAIN}namesake"})
	must(err)

	users.Revocations = func(_ string, digest func() string) (revoked, removed bool) {
		removed, revoked = f.revoked[digest()]
		return revoked, removed
	}
	apps.Revocations = users.Revocations
	f.users, f.apps, f.app = users, apps, password
	f.Mechanisms = NewMechanisms(Config{Pause: -1, AllowPlaintext: true, Separator: "*",
		Source: Chain(Named{Name: "app_passwords", Source: apps, Apps: true}, Named{Name: "file", Source: users}, Named{Name: "ldap", Source: directory})})
	return f
}

func TestRevokedLines(t *testing.T) {
	for name, c := range map[string]struct {
		revoke        func(*staleFrontend)
		works, closes string
	}{
		"nothing":      {func(*staleFrontend) {}, "password admin app bob", ""},
		"another line": {func(f *staleFrontend) { f.revoked[Digest("jane", "$2a$other")] = true }, "password admin app bob", ""},
		"replaced":     {func(f *staleFrontend) { f.revoked[f.users.Digest("jane")] = false }, "app bob", "password admin"},
		"removed":      {func(f *staleFrontend) { f.revoked[f.users.Digest("jane")] = true }, "app namesake bob", "password admin app"},
		"app password": {func(f *staleFrontend) { f.revoked[f.apps.Digest("jane", "phone")] = true }, "password admin bob", "app"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := newStaleFrontend(t)
			logins := [][3]string{{"password", "jane", "old"}, {"admin", "bob*jane", "old"}, {"app", "jane", f.app},
				{"namesake", "jane", "namesake"}, {"bob", "bob", "bob"}}
			sessions := map[string]Account{}
			for _, l := range logins {
				sessions[l[0]], _ = f.Password(t.Context(), l[1], l[2], Conn{Protocol: "imap"}) // a refusal leaves the zero Credential
			}

			c.revoke(f)
			var works, closes []string
			for _, l := range logins {
				a, err := f.Password(t.Context(), l[1], l[2], Conn{Protocol: "imap"})
				if err == nil {
					works = append(works, l[0])
				}
				if sessions[l[0]].Credential.Revoked() {
					closes = append(closes, l[0])
				}
				if a.Admin && !strings.Contains(c.works, "admin") {
					t.Errorf("%s keeps the administrator's right", l[0])
				}
			}
			if strings.Join(works, " ") != c.works || strings.Join(closes, " ") != c.closes {
				t.Errorf("logins %v, want %s; closed sessions %v, want %s", works, c.works, closes, c.closes)
			}
		})
	}
}

func TestRevokedLineHasNoScramKeys(t *testing.T) {
	f := newStaleFrontend(t)
	if _, err := f.users.Keys(t.Context(), "jane", ScramSHA256); err != nil {
		t.Fatal(err)
	}
	f.revoked[f.users.Digest("jane")] = false
	if _, err := f.users.Keys(t.Context(), "jane", ScramSHA256); !errors.Is(err, errRevoked) {
		t.Errorf("got %v", err)
	}
}
