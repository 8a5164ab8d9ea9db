//go:build cyrus

package signon

import (
	"crypto/tls"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"murder/internal/auth/authtest"
)

// The tests here log in with the examples of docs/guides/authentication.md, of which only addresses and files are changed.

// A Windows domain, whose users also have Keycloak, Entra ID and tickets.
func TestDomain(t *testing.T) {
	const alice, inner, outer = "CN=Alice,CN=Users,DC=ad,DC=example,DC=org", "CN=inner,OU=Groups,DC=ad,DC=example,DC=org", "CN=outer,OU=Groups,DC=ad,DC=example,DC=org"
	person := func(name, control string) authtest.Entry {
		return authtest.Entry{"objectcategory": {"person"}, "objectclass": {"user"}, "samaccountname": {name}, "userprincipalname": {name + "@ad.example.org"},
			"mail": {name + ".smith@example.org"}, "useraccountcontrol": {control}}
	}
	ad := authtest.StartActiveDirectory(t, map[string]authtest.Entry{
		alice: person("alice", "512"), "CN=Bob,CN=Users,DC=ad,DC=example,DC=org": person("bob", "514"), // disabled
		inner: {"objectclass": {"group"}, "samaccountname": {"inner"}, "member": {alice}}, outer: {"objectclass": {"group"}, "samaccountname": {"outer"}, "member": {inner}},
	})
	keycloak, entra, kdc := authtest.StartIssuer(t), authtest.StartIssuer(t), authtest.StartKDC(t, "alice")
	entra.NewMicrosoftKey("x5t")
	r := start(t, slices.Concat(
		example(t, "users.ldap.ad", map[string]string{"urls": `["` + ad.Secure + `"]`, "ca_file": ad.CA, "bind_password_file": secretFile(t, authtest.Secret)}),
		example(t, "users.oidc.keycloak", map[string]string{"issuer": keycloak.URL}),
		example(t, "users.oidc.entra", map[string]string{"issuer": entra.URL}),
		example(t, "users.kerberos", map[string]string{"keytab": kdc.Keytab}))...)
	for _, c := range []struct{ user, password, want string }{
		{"alice", "alice-pw", "OK"}, {"Alice@ad.example.org", "alice-pw", "OK"}, {"alice.smith@example.org", "alice-pw", "OK"},
		{"alice", "x", "AUTHENTICATIONFAILED"}, {"bob", "bob-pw", "AUTHENTICATIONFAILED"},
	} {
		if got := r.login(c.user, c.password); got != c.want {
			t.Errorf("%s %s: %s, want %s", c.user, c.password, got, c.want)
		}
	}
	groups := func(want string) {
		t.Helper()
		if out, code := r.ctl("", "user", "test", "alice"); code != 0 || !strings.Contains(out, "groups "+want) {
			t.Errorf("exit %d, want groups %s: %s", code, want, out)
		}
	}
	groups("inner, outer")
	ad.Set(outer, "member")
	groups("inner;")
	// Microsoft identity platform: access tokens, version 2.0.
	now := time.Now()
	token := func(audience string) string {
		return entra.Token("x5t", map[string]any{"aud": audience, "iss": entra.URL, "iat": now.Unix(), "nbf": now.Unix(), "exp": now.Add(time.Hour).Unix(), "ver": "2.0",
			"azp": "client", "azpacr": "0", "name": "Alice Smith", "oid": "11111111-aaaa", "preferred_username": "alice@ad.example.org", "upn": "alice@ad.example.org", "scp": "IMAP.AccessAsUser.All", "sub": "x", "tid": "TENANT-ID"})
	}
	for name, c := range map[string][2]string{
		"Keycloak": {keycloak.Token("one", keycloak.Claims("alice", map[string]any{"email": "alice.smith@example.org"})), "OK"}, "Keycloak, for others": {keycloak.Token("one", keycloak.Claims("alice", map[string]any{"aud": "account"})), "refused"},
		"Entra ID": {token("APPLICATION-ID"), "OK"}, "Entra ID, for others": {token("00000003-0000-0000-c000-000000000000"), "refused"},
	} {
		if got := r.sasl("imap", "XOAUTH2", xoauth2("alice", c[0]), true); got != c[1] {
			t.Errorf("%s: %s", name, got)
		}
	}
	host, _, _ := strings.Cut(r.Addr("f1", "imap"), ":")
	kdc.Service("imap/" + host)
	kdc.Login("alice")
	s := &site{rig: r, kdc: kdc, host: host}
	if out := s.ticket("imtest", "imap"); !strings.Contains(out, "Authenticated.") {
		t.Errorf("a ticket: %s", out)
	}
}

// A provider with Postfixadmin, app passwords in another database, and Google for whoever has it.
func TestProvider(t *testing.T) {
	// Postfixadmin: upgrade.php; passwords as it writes them.
	pg := authtest.StartPostgres(t, "", `CREATE TABLE mailbox (username varchar(255) PRIMARY KEY, password varchar(255) NOT NULL DEFAULT '', name varchar(255) NOT NULL DEFAULT '',
		maildir varchar(255) NOT NULL DEFAULT '', quota bigint NOT NULL DEFAULT 0, active boolean NOT NULL DEFAULT true, domain varchar(255), local_part varchar(255))`,
		`INSERT INTO mailbox (username, password, active) VALUES ('alice@example.org','{PLAIN}alice-pw',true), ('bob@example.org','{PLAIN}bob-pw',false),
		('carol@example.org','{BLF-CRYPT}$2a$10$XajjQvNhvvRt5GSeFk1xFeyqRrsxkhBkUiQeg0dt.wU1qD4aFDcga',true)`)
	maria := authtest.StartMariaDB(t, `CREATE TABLE app_passwords (login varchar(99), hash varchar(255), device varchar(99), protocol varchar(9))`,
		`INSERT INTO app_passwords VALUES ('alice@example.org','{PLAIN}phone-pw','phone','imap'), ('bob@example.org','{PLAIN}phone-pw','phone','any')`)
	google, secret := authtest.StartIssuer(t), secretFile(t, authtest.Secret)
	r := start(t, slices.Concat([]string{"users.remember=0"}, example(t, "namespace", nil),
		example(t, "users.sql.postfixadmin", map[string]string{"urls": `["` + pg.URL() + `"]`, "password_file": secret}),
		example(t, "users.sql.apps", map[string]string{"urls": `["` + maria.URL() + `"]`, "password_file": secret}),
		example(t, "users.oidc.google", map[string]string{"issuer": google.URL, "url": google.URL + "/tokeninfo"}))...)
	try := func(user, password, want string) {
		t.Helper()
		if got := r.login(user, password); got != want {
			t.Errorf("%s %s: %s, want %s", user, password, got, want)
		}
	}
	try("Alice@Example.org", "alice-pw", "OK")
	try("carol@example.org", "allmine", "OK")
	try("alice@example.org", "phone-pw", "OK")
	try("alice@example.org", "x", "AUTHENTICATIONFAILED")
	try("bob@example.org", "phone-pw", "AUTHENTICATIONFAILED")
	authtest.Await(t, "the login by app password to be logged", func() bool { return len(r.log("msg=login", "source=sql.apps", "label=phone")) == 1 })
	// Google's tokeninfo writes all as texts.
	about := map[string]any{"azp": "x", "aud": "CLIENT-ID.apps.googleusercontent.com", "sub": "1", "scope": "https://mail.google.com/", "exp": fmt.Sprint(time.Now().Add(time.Hour).Unix()),
		"expires_in": "3599", "email": "dora@example.org", "email_verified": "true", "access_type": "online"}
	google.Know("ya29.dora", about)
	for token, want := range map[string]string{"ya29.dora": "OK", "ya29.unknown": "refused"} {
		if got := r.sasl("imap", "XOAUTH2", xoauth2("dora@example.org", token), true); got != want {
			t.Errorf("%s: %s", token, got)
		}
	}
	pg.Kill()
	try("alice@example.org", "alice-pw", "UNAVAILABLE")
	try("u1", "labpass", "OK")
	out, code := r.ctl("alice-pw\n", "user", "test", "alice@example.org", "--password")
	if code != 3 || !strings.Contains(out, "no answer: ") || !strings.Contains(out, "cannot log in now") {
		t.Errorf("exit %d: %s", code, out)
	}
	pg.Restart()
	authtest.Await(t, "the database to be asked again", func() bool { return r.login("alice@example.org", "alice-pw") == "OK" })
}

// A certificate names its user as the site's authority writes it, and the directory says whether he may log in.
func TestCertificates(t *testing.T) {
	dir := t.TempDir()
	openssl := func(args ...string) {
		t.Helper()
		cmd := exec.Command("openssl", append([]string{"req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes"}, args...)...)
		cmd.Dir = dir
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
	}
	openssl("-keyout", "ca.key", "-out", "ca.pem", "-subj", "/CN=users")
	r, _ := campus(t, append(exampleOf(t, "## Certificates", "users", nil), "tls.client_ca_file="+filepath.Join(dir, "ca.pem"))...)
	for name, c := range map[string][2]string{
		"subjectAltName=otherName:1.3.6.1.4.1.311.20.2.3;UTF8:alice@example.org": {"OK", "alice"},
		"subjectAltName=email:a.smith@example.org":                               {"OK", "alice"},
		"subjectAltName=email:carol@example.org":                                 {"refused", "carol"}, // has left
		"subjectAltName=DNS:www.example.org":                                     {"refused", ""},
	} {
		openssl("-CA", "ca.pem", "-CAkey", "ca.key", "-keyout", "key.pem", "-out", "cert.pem", "-subj", "/CN=bob", "-addext", name, "-addext", "extendedKeyUsage=clientAuth")
		cert, err := tls.LoadX509KeyPair(filepath.Join(dir, "cert.pem"), filepath.Join(dir, "key.pem"))
		if err != nil {
			t.Fatal(err)
		}
		conn := r.talk("imap")
		conn.secure(cert)
		conn.start("EXTERNAL", "=")
		if got := conn.outcome(); got != c[0] {
			t.Errorf("%s: %s, want %s", name, got, c[0])
		}
		conn.conn.Close()
	}
	authtest.Await(t, "both logins of alice to be logged", func() bool { return len(r.log("msg=login", "mech=EXTERNAL", "user=alice ")) == 2 })
}
