//go:build cyrus

package signon

import (
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"murder/internal/auth/authtest"
	"murder/test/kit/harness"
)

// campus is a directory of the documentation's kind, and a frontend before it.
func campus(t testing.TB, set ...string) (*rig, *authtest.Slapd) {
	t.Helper()
	slapd := authtest.StartSlapd(t, "",
		authtest.Person("alice", "mail: a.smith@example.org", "mailHost: b2"),
		authtest.Person("bob", "mailHost: elsewhere"),
		authtest.Person("carol", "employeeType: left"),
		authtest.Person("u1", "mailHost: b1"), // also in the users file, which decides
		"dn: cn=inner,ou=groups\nobjectClass: groupOfNames\nmember: uid=alice,ou=people,dc=example,dc=org")
	return start(t, append(example(t, "users.ldap.campus", map[string]string{
		"urls": `["` + slapd.Secure + `"]`, "ca_file": slapd.CA, "bind_password_file": secretFile(t, authtest.Secret),
	}), set...)...), slapd
}

func TestDirectory(t *testing.T) {
	r, slapd := campus(t)
	for _, c := range []struct{ user, password, want string }{
		{"alice", "alice-pw", "OK"}, {"Alice@Example.org", "alice-pw", "OK"}, {"a.smith@example.org", "alice-pw", "OK"}, {"ALICE", "alice-pw", "OK"},
		{"alice", "bob-pw", "AUTHENTICATIONFAILED"}, {"nobody", "x", "AUTHENTICATIONFAILED"}, {"carol", "carol-pw", "AUTHENTICATIONFAILED"},
		{"*", "alice-pw", "AUTHENTICATIONFAILED"}, {"a)(uid=*", "alice-pw", "AUTHENTICATIONFAILED"}, {strings.Repeat("x", 512), "alice-pw", "AUTHENTICATIONFAILED"},
		{"alice", "", "AUTHENTICATIONFAILED"}, {"alice*cyrus", "labpass", "AUTHENTICATIONFAILED"}, // no separator is set
		{"u1", "labpass", "OK"}, {"u1", "u1-pw", "AUTHENTICATIONFAILED"}, // the users file knows him, and decides
		{"bob", "bob-pw", "OK"},
	} {
		if got := r.login(c.user, c.password); got != c.want {
			t.Errorf("%.20s %s: %s, want %s", c.user, c.password, got, c.want)
		}
	}
	for _, c := range []struct{ authz, user, want string }{
		{"alice@example.org", "alice", "OK"}, {"alice", "a.smith@example.org", "OK"}, {"a.smith@example.org", "alice", "OK"},
		{"bob@example.org", "alice", "AUTHORIZATIONFAILED"}, {"stranger", "alice", "AUTHORIZATIONFAILED"},
	} {
		if got := r.plain(c.authz, c.user, "alice-pw"); got != c.want {
			t.Errorf("%s as %s: %s, want %s", c.user, c.authz, got, c.want)
		}
	}
	if len(r.log("msg=login", "user=alice", "typed=Alice@Example.org", "source=ldap.campus", "mech=password")) != 1 {
		t.Errorf("log: %s", r.log("msg=login"))
	}
	if len(r.log(`msg="login refused"`, "user=alice", "source=ldap.campus")) == 0 || len(r.log("alice-pw")) != 0 {
		t.Errorf("log: %s", r.log("refused"))
	}
	check := func() string {
		bin, err := harness.Binaries()
		if err != nil {
			t.Fatal(err)
		}
		out, _ := exec.Command(filepath.Join(bin, "murderd"), "config", "check", "--ask", "--config", r.Env("F1_CONFIG")).CombinedOutput()
		return string(out)
	}
	if out := check(); !strings.Contains(out, "users.ldap.campus: answers") {
		t.Error(out)
	}
	defer func() {
		slapd.Kill()
		if out := check(); !strings.Contains(out, "connection refused") || !strings.Contains(out, "users of ldap.campus cannot log in now") {
			t.Error(out)
		}
	}()
	slapd.Set("uid=alice,ou=people", "mailHost", "b1") // she has her mailbox already
	r.ctl("", "user", "flush-cache", "--all")
	if got := r.login("alice", "alice-pw"); got != "OK" {
		t.Error(got)
	}
	for user, want := range map[string]string{"alice": "b2", "bob": ""} {
		out, code := r.ctl("", "user", "test", user)
		if code != 0 || !strings.Contains(out, "mailbox user."+user+" on b") || !strings.Contains(out, "user."+user+" on "+want) {
			t.Errorf("%s: exit %d: %s", user, code, out)
		}
	}
	if n := len(r.log("the account names an unknown backend", "backend=elsewhere")); n != 1 {
		t.Errorf("%d warnings about bob's home", n)
	}
}
