//go:build cyrus

package signon

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"murder/internal/auth"
	"murder/internal/auth/authtest"
)

// usersCA returns the file of a new CA, and a function that issues client certificates for a common name.
func usersCA(t *testing.T) (file string, issue func(name string) tls.Certificate) {
	t.Helper()
	public, key, err := ed25519.GenerateKey(nil)
	if err != nil {
		t.Fatal(err)
	}
	ca := &x509.Certificate{Subject: pkix.Name{CommonName: "users"}, NotAfter: time.Now().Add(time.Hour), IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign}
	sign := func(c *x509.Certificate) []byte {
		der, err := x509.CreateCertificate(rand.Reader, c, ca, public, key)
		if err != nil {
			t.Fatal(err)
		}
		return der
	}
	return secretFile(t, string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: sign(ca)}))), func(name string) tls.Certificate {
		leaf := &x509.Certificate{Subject: pkix.Name{CommonName: name}, NotAfter: ca.NotAfter, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}}
		return tls.Certificate{Certificate: [][]byte{sign(leaf)}, PrivateKey: key}
	}
}

// accountRows returns a table with one account in each state, called SOURCE-STATE.
func accountRows(source string) []string {
	return []string{"CREATE TABLE accounts (login varchar(99), password varchar(99), off int, ends date)", strings.ReplaceAll(`INSERT INTO accounts VALUES
		('S-active', '{PLAIN}S-active-pw', 0, '2999-01-01'), ('S-disabled', '{PLAIN}S-disabled-pw', 1, '2999-01-01'),
		('S-expired', '{PLAIN}S-expired-pw', 0, '2001-01-01'), ('S-locked', '!$1$nacl$p.e25RaIowrxIqxpDH8SI/', 0, '2999-01-01')`, "S-", source+"-")}
}

// Every credential, for an account of every source in every state: only active accounts log in, and only as
// themselves. Administrators alone still reach the others' mailboxes.
func TestCredentialBySourceByState(t *testing.T) {
	t.Parallel()
	var names []string
	for _, source := range []string{"file", "ldap", "postgres", "mariadb"} {
		for _, state := range []string{"active", "disabled", "expired", "locked"} {
			names = append(names, source+"-"+state)
		}
	}
	file := secretFile(t, `cyrus:{PLAIN}labpass:@admin
web:{PLAIN}web-pw:@proxy
file-active:{PLAIN}file-active-pw
file-disabled:{PLAIN}file-disabled-pw:1000:1000::::nologin
file-expired:{PLAIN}file-expired-pw:19000:0:99999:7::1:
file-locked:!$1$nacl$p.e25RaIowrxIqxpDH8SI/`)
	slapd := authtest.StartSlapd(t, "", authtest.Person("ldap-active"), authtest.Person("ldap-locked"),
		authtest.Person("ldap-disabled", "objectClass: extensibleObject", "nsAccountLock: TRUE"),
		authtest.Person("ldap-expired", "objectClass: extensibleObject", "shadowExpire: 1"))
	slapd.Set("uid=ldap-locked,ou=people", "pwdAccountLockedTime", "000001010000Z")
	pg, maria := authtest.StartPostgres(t, "", accountRows("postgres")...), authtest.StartMariaDB(t, accountRows("mariadb")...)
	issuer, kdc, secret := authtest.StartIssuer(t), authtest.StartKDC(t, names...), secretFile(t, authtest.Secret)
	ca, certificate := usersCA(t)
	apps, appPassword := filepath.Join(t.TempDir(), "apps"), map[string]string{}
	for _, name := range names {
		password, kept := auth.NewAppPassword(name, "phone", "")
		appPassword[name] = password
		if err := auth.AddAppPassword(apps, func(name string) (string, error) { return name, nil }, kept); err != nil {
			t.Fatal(err)
		}
	}
	set := append(example(t, "users.ldap.campus", map[string]string{"urls": `["` + slapd.Secure + `"]`, "ca_file": slapd.CA, "bind_password_file": secret}),
		"users.pause=1ms", "users.file="+file, "users.app_passwords="+apps, "tls.client_ca_file="+ca, "users.master_separator=*",
		"users.kerberos.keytab="+kdc.Keytab, "users.kerberos.realm="+authtest.Realm, "users.kerberos.accept_unknown=true",
		"users.oidc.campus.issuer="+issuer.URL, `users.oidc.campus.audience=["imap"]`, "users.oidc.campus.accept_unknown=true", `users.oidc.campus.unknown_domains=["*"]`)
	for name, url := range map[string]string{"postgres": pg.URL(), "mariadb": maria.URL()} {
		table := "users.sql." + name
		set = append(set, table+`.urls=["`+url+`"]`, table+".password_file="+secret,
			table+".query=SELECT password, off = 1 OR ends < CURRENT_DATE AS nologin FROM accounts WHERE login = '%u'")
	}
	s := &site{rig: start(t, set...), kdc: kdc}
	s.host, _, _ = net.SplitHostPort(s.Addr("f1", "imap"))
	kdc.Service("imap/" + s.host)

	credentials := map[string]func(name string) bool{
		"password":     func(name string) bool { return s.login(name, name+"-pw") == "OK" },
		"app password": func(name string) bool { return s.login(name, appPassword[name]) == "OK" },
		"proxy":        func(name string) bool { return s.plain(name, "web", "web-pw") == "OK" },
		"USER*PROXY":   func(name string) bool { return s.login(name+"*web", "web-pw") == "OK" },
		"admin":        func(name string) bool { return s.plain(name, "cyrus", "labpass") == "OK" },
		"token": func(name string) bool {
			return s.sasl("imap", "XOAUTH2", xoauth2(name, issuer.Token("one", issuer.Claims(name, nil))), true) == "OK"
		},
		"ticket": func(name string) bool {
			kdc.Login(name)
			return strings.Contains(s.ticket("imtest", "imap"), "Authenticated.")
		},
		"certificate": func(name string) bool {
			c := s.talk("imap")
			defer c.conn.Close()
			c.secure(certificate(name))
			c.start("EXTERNAL", "=")
			return c.outcome() == "OK"
		},
	}
	for credential, admits := range credentials {
		for _, name := range names {
			active := strings.HasSuffix(name, "-active")
			words := []string{`msg="login refused"`, "=" + name, `why=`, "account "}
			if active || credential == "admin" {
				words = []string{"msg=login ", "user=" + name + " "}
			}
			before := len(s.log(words...))
			if got := admits(name); got != (active || credential == "admin") {
				t.Fatalf("%s of %s: admitted is %v: %s", credential, name, got, s.log(name))
			}
			authtest.Await(t, fmt.Sprintf("%s of %s to be logged with %q", credential, name, words), func() bool { return len(s.log(words...)) == before+1 })
		}
	}

	// A lock in the cluster refuses them all, although the sources admit the user and their answers are cached.
	for _, name := range []string{"ldap-active", "postgres-active"} {
		if out, code := s.ctl("", "user", "lock", strings.ToUpper(name), "--reason", "test"); code != 0 {
			t.Fatal(out)
		}
		for credential, admits := range credentials {
			if admits(name) {
				t.Errorf("%s admits %s, who is locked", credential, name)
			}
		}
	}
}

// Dovecot's query for a table with separate username and domain: namesakes in two domains are two people.
func TestVirtualDomains(t *testing.T) {
	t.Parallel()
	table := []string{"CREATE TABLE users (username varchar(99), domain varchar(99), password varchar(99))",
		`INSERT INTO users VALUES ('u1','a.example','{PLAIN}a'), ('u1','b.example','{PLAIN}b'), ('boss','b.example','{PLAIN}b'), ('postmaster','a.example','{PLAIN}a')`}
	for name, url := range map[string]func(*testing.T) string{
		"PostgreSQL": func(t *testing.T) string { return authtest.StartPostgres(t, "", table...).URL() },
		"MariaDB":    func(t *testing.T) string { return authtest.StartMariaDB(t, table...).URL() },
	} {
		t.Run(name, func(t *testing.T) {
			r := start(t, slices.Concat(example(t, "namespace", nil), []string{
				`users.admins=["boss","postmaster@a.example"]`, `users.sql.mail.urls=["` + url(t) + `"]`, "users.sql.mail.password_file=" + secretFile(t, authtest.Secret),
				"users.sql.mail.query=SELECT username, password FROM users WHERE username = '%n' AND domain = '%d'"})...)
			for _, c := range []struct{ authz, user, password, want string }{
				{"", "u1@a.example", "a", "OK"}, {"", "u1@b.example", "b", "OK"}, {"", "u1@b.example", "a", "AUTHENTICATIONFAILED"},
				{"u1@a.example", "u1@b.example", "b", "AUTHORIZATIONFAILED"}, {"u1@b.example", "boss@b.example", "b", "AUTHORIZATIONFAILED"},
				{"u1@a.example", "postmaster@a.example", "a", "OK"}, {"u1@b.example", "postmaster@a.example", "a", "AUTHORIZATIONFAILED"},
				{"cyrus", "postmaster@a.example", "a", "AUTHORIZATIONFAILED"}, {"u1@b.example", "cyrus", "labpass", "OK"},
			} {
				if got := r.plain(c.authz, c.user, c.password); got != c.want {
					t.Errorf("%s as %q: %s, want %s", c.user, c.authz, got, c.want)
				}
			}
			for _, domain := range []string{"a.example", "b.example"} {
				if len(r.log("created a new user's INBOX", "user=u1@"+domain, "mailbox="+domain+"!user.u1 ")) != 1 {
					t.Errorf("no mailbox of its own for u1@%s", domain)
				}
			}
		})
	}
}

// Guesses typed into a webmail form block the browser that they come from, and not the user.
func TestWebmail(t *testing.T) {
	t.Parallel()
	r := start(t, append(exampleOf(t, "## Webmail", "users", nil), `imap.proxies=["127.0.0.0/8"]`, "users.allow_plaintext=true", "users.pause=1ms", "users.failures=3")...)
	try := func(server, browser, password string) string {
		c := r.talkFrom(server, "imap")
		defer c.conn.Close()
		if browser != "" {
			c.say(`i ID ("name" "webmail" "X-Originating-IP" %q)`, browser)
			c.until("i OK")
		}
		c.say("a LOGIN u1 %q", password)
		return c.outcome()
	}
	for _, c := range []struct{ server, guesser, user, want string }{
		{"192.0.2.7", "198.51.100.1", "198.51.100.2", "OK"},
		{"192.0.2.7", "2001:db8::3", "2001:db8::3", "unavailable"},
		{"192.0.2.7", "", "", "OK"},
		{"192.0.2.7", "unknown", "unknown", "OK"},
		{"192.0.2.8", "198.51.100.4", "198.51.100.5", "unavailable"}, // not trusted
	} {
		for i := range 4 {
			try(c.server, c.guesser, fmt.Sprint("guess", i))
		}
		if got := try(c.server, c.user, "labpass"); got != c.want {
			t.Errorf("%+v: %s", c, got)
		}
	}
	authtest.Await(t, "the login to be logged", func() bool { return len(r.log("msg=login ", "peer=198.51.100.2:0")) > 0 })
	if len(r.log(`msg="login refused"`, "peer=198.51.100.1:0 conn=", "via=192.0.2.7:")) != 3 || len(r.log("msg=login ", "peer=198.51.100.2:0")) != 1 || len(r.log("peer=198.51.100.4")) != 0 {
		t.Errorf("log: %s", r.log("peer="))
	}
}
