//go:build cyrus

package signon

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"murder/internal/auth/authtest"
)

// An operator who has made every mistake at once reads what each of them is.
func TestMistakes(t *testing.T) {
	slapd := authtest.StartSlapd(t, "", authtest.Person("alice"), authtest.Person("bob"))
	pg := authtest.StartPostgres(t, "", `CREATE TABLE odd (login text)`, `INSERT INTO odd VALUES ('slash')`)
	issuer, secret, wrong := authtest.StartIssuer(t), secretFile(t, authtest.Secret), secretFile(t, "x")
	set := []string{
		`users.order=["file","sql.slash","ldap.lost","ldap.refused","ldap.authority","ldap.twice"]`,
		`users.sql.slash.urls=["` + pg.URL() + `"]`, "users.sql.slash.password_file=" + secret, `users.sql.slash.query=SELECT 'a/b' AS "user", '{PLAIN}x' AS password FROM odd WHERE login = '%u'`,
		"users.oidc.entra.issuer=" + issuer.URL, `users.oidc.entra.audience=["x"]`,
	}
	for name, c := range map[string]struct{ ca, secret, filter string }{
		"lost": {slapd.CA, secret, "(mail=%u)"}, "refused": {slapd.CA, wrong, "(uid=%u)"}, "authority": {"", secret, "(uid=%u)"}, "twice": {slapd.CA, secret, "(|(mail=%u)(uid=bob))"},
	} {
		table := "users.ldap." + name + "."
		set = append(set, table+`urls=["`+slapd.Secure+`"]`, table+"bind_dn="+authtest.Service, table+"bind_password_file="+c.secret, table+"base="+authtest.People, table+"filter="+c.filter, table+"name=uid")
		if c.ca != "" {
			set = append(set, table+"ca_file="+c.ca)
		}
	}
	r := start(t, set...)
	old := secretFile(t, issuer.Token("one", issuer.Claims("alice", map[string]any{"iss": "https://sts.windows.net/TENANT-ID/"})))
	for _, c := range []struct {
		stdin string
		args  []string
		code  int
		want  []string
	}{
		{"", []string{"alice@example.org"}, 0, []string{
			"is known as alice", "groups will be lost: the filter does not find alice; make it also match", "not queried at login: ldap.lost decides",
			authtest.Service + " cannot bind (49): check bind_password_file; no user of this source can log in",
			"127.0.0.1 presents a certificate from an unknown CA: set ca_file",
			"filter finds alice@example.org twice (uid=alice," + authtest.People + " and uid=bob," + authtest.People + "): narrow base or filter",
		}},
		{"", []string{"slash"}, 3, []string{`the source returned the name "a/b", which is not a valid user name`}},
		{"", []string{"nobody"}, 3, []string{"cannot log in now: " + authtest.Service + " cannot bind (49)", " ms no answer: " + authtest.Service}},
		{"", []string{"älice"}, 1, []string{`may not log in: "älice" is not a valid user name: user names must be ASCII`}},
		{"", []string{"a*"}, 1, []string{`may not log in: "a*" is not a valid user name: user names cannot contain "*"`}},
		{"x\n", []string{"alice@example.org", "--password"}, 1, []string{"may not log in: wrong password", "a wrong password counts as a failed login"}},
		{"alice-pw\n", []string{"alice@example.org", "--password"}, 0, []string{"may log in as alice"}},
		{"", []string{"alice", "--token", old}, 1, []string{"token of https://sts.windows.net/TENANT-ID/: set requestedAccessTokenVersion to 2"}},
	} {
		out, code := r.ctl(c.stdin, append([]string{"user", "test"}, c.args...)...)
		for _, want := range c.want {
			if code != c.code || !strings.Contains(strings.Join(strings.Fields(out), " "), want) {
				t.Errorf("%s: exit %d, want %d and %q:\n%s", c.args, code, c.code, want, out)
			}
		}
	}
	if err := os.WriteFile(wrong, []byte(authtest.Secret), 0o600); err != nil {
		t.Fatal(err)
	}
	if out, _ := r.ctl("", "doctor"); strings.Contains(out, "users.ldap.refused") || !strings.Contains(out, "users.ldap.authority") {
		t.Errorf("doctor has not heard it:\n%s", out)
	}
	if out, _ := r.ctl("", "user", "test", "nobody"); strings.Contains(out, "cannot bind (49)") {
		t.Errorf("the password of the service is right now, but:\n%s", out)
	}
	if n := len(r.log("alice-pw")); n > 0 {
		t.Errorf("the log has a password in %d lines", n)
	}
}

// Who guesses one user's password at an address shuts out this user there, and nobody else; at a load balancer's own
// address nobody.
func TestGuesses(t *testing.T) {
	r := start(t, `imap.proxies=["127.0.0.0/8"]`, "users.allow_plaintext=true", "users.pause=10ms")
	try := func(from, user, password, want string) {
		t.Helper()
		c := r.talkFrom(from, "imap")
		defer c.conn.Close()
		c.say("a LOGIN %q %q", user, password)
		if got := c.outcome(); got != want {
			t.Errorf("%s from %s with %s: %s, want %s", user, from, password, got, want)
		}
	}
	for i := range 25 {
		try("192.0.2.7", "u1", fmt.Sprint("guess", i), map[bool]string{true: "refused", false: "unavailable"}[i < 20])
		try("127.0.0.9", "u1", fmt.Sprint("guess", i), "refused")
	}
	try("192.0.2.7", "u1", "labpass", "unavailable")
	try("192.0.2.7", "u2", "labpass", "OK")
	try("192.0.2.8", "u1", "labpass", "OK")
	try("127.0.0.9", "u1", "labpass", "OK")
}
