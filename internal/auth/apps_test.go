package auth

import (
	"context"
	"errors"
	"path/filepath"
	"strings"
	"testing"
)

func same(name string) (string, error) { return name, nil }

// One password for each program: it opens what its line allows, for a user whom another source knows.
func TestAppPasswords(t *testing.T) {
	path := filepath.Join(t.TempDir(), "apps")
	passwords := map[string]string{}
	for _, p := range [][3]string{{"alice", "phone", ""}, {"alice", "laptop", "imap"}, {"alice", "old", ""}, {"left", "phone", ""}} {
		password, kept := NewAppPassword(p[0], p[1], p[2])
		if err := AddAppPassword(path, same, kept); err != nil {
			t.Fatal(err)
		}
		passwords[p[0]+" "+p[1]] = password
	}
	if err := RemoveAppPassword(path, same, "alice", "old"); err != nil {
		t.Fatal(err)
	}
	if err := RemoveAppPassword(path, same, "alice", "old"); !errors.Is(err, ErrNoUser) {
		t.Error(err)
	}
	apps, err := OpenAppPasswords(path, same, nil)
	if err != nil {
		t.Fatal(err)
	}
	ch := Chain(Named{Name: "app_passwords", Source: apps, Apps: true}, Named{Name: "file", Source: users(t, "alice:{PLAIN}secret:staff")})
	phone := passwords["alice phone"]
	for _, c := range []struct {
		user, password, protocol, label string
		err                             error
	}{
		{"alice", phone, "imap", "phone", nil},
		{"alice", strings.ToUpper(phone[:4]) + " " + phone[4:8] + "-" + phone[8:], "pop3", "phone", nil},
		{"alice", passwords["alice laptop"], "imap", "laptop", nil},
		{"alice", passwords["alice laptop"], "pop3", "", ErrRejected},
		{"alice", passwords["alice old"], "imap", "", ErrRejected},
		{"alice", "secret", "imap", "", nil},
		{"alice", "x", "imap", "", ErrRejected},
		{"left", passwords["left phone"], "imap", "", ErrRejected},
	} {
		a, err := ch.Verify(t.Context(), c.user, c.password, Conn{Protocol: c.protocol})
		if !errors.Is(err, c.err) || a.Label != c.label || err == nil && len(a.Groups) != 1 {
			t.Errorf("%s by %s: %+v %v, want %v", c.user, c.protocol, a, err, c.err)
		}
	}
	// A database of app passwords that is down makes a wrong password no refusal, and a right one no failure.
	down := sourceFunc(func(context.Context, string, string) (Account, error) { return Account{}, ErrUnavailable })
	ch = Chain(Named{Name: "sql.apps", Source: down, Apps: true}, users(t, "alice:{PLAIN}secret"))
	if _, err := ch.Verify(t.Context(), "alice", "secret", local); err != nil {
		t.Error(err)
	}
	if _, err := ch.Verify(t.Context(), "alice", phone, local); !errors.Is(err, ErrUnavailable) || errors.Is(err, ErrRejected) {
		t.Error(err)
	}
}

// "user test" sends a password no further than a login: a directory would count an app password as a wrong one.
func TestTryStopsWhereALoginDoes(t *testing.T) {
	path := filepath.Join(t.TempDir(), "apps")
	phone, kept := NewAppPassword("alice", "phone", "")
	if err := AddAppPassword(path, same, kept); err != nil {
		t.Fatal(err)
	}
	apps, err := OpenAppPasswords(path, same, nil)
	if err != nil {
		t.Fatal(err)
	}
	asked := 0
	directory := sourceFunc(func(_ context.Context, user, password string) (Account, error) {
		if asked++; password != "alice-pw" {
			return Account{}, ErrRejected
		}
		return Account{Name: user}, nil
	})
	m := NewMechanisms(Config{Source: Chain(Named{Name: "app_passwords", Source: apps, Apps: true},
		Named{Name: "file", Source: users(t, "bert:{PLAIN}secret")}, Named{Name: "ldap.campus", Source: directory})})
	for _, c := range []struct {
		user, password string
		asked, decides int
		ok             bool
	}{
		{"alice", phone, 0, 0, true}, {"bert", "wrong", 0, 1, false}, {"alice", "alice-pw", 1, 2, true}, {"alice", "wrong", 1, 2, false},
		{"alice", "", 0, -1, false}, {"bert", "", 0, 1, true},
	} {
		asked = 0
		trial := m.Try(t.Context(), c.user, c.password, local)
		if asked != c.asked || trial.Decides != c.decides || (trial.Err == nil) != c.ok || len(trial.Answers) != 3 || trial.Answers[2].Source != "ldap.campus" {
			t.Errorf("%s %s: asked %d times, %+v", c.user, c.password, asked, trial)
		}
	}
	// What is no user name is told from a wrong password.
	for _, name := range []string{"", "a\tb", strings.Repeat("a", 600)} {
		if trial := m.Try(t.Context(), name, "", local); !errors.Is(trial.Err, ErrRejected) || !strings.Contains(trial.Err.Error(), " is not a valid user name: ") {
			t.Errorf("%.9q: %v", name, trial.Err)
		}
	}
}
