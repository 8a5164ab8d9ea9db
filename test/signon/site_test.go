//go:build cyrus

package signon

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"murder/internal/auth/authtest"
	"murder/test/cyrus"
	"murder/test/kit/harness"
	"murder/test/kit/imapline"
	"murder/test/kit/loopback"
)

// site is a university: a directory that permits protocols, an issuer, tickets, app passwords, and a real Cyrus backend
// that speaks all three protocols. alice may use them all, bob IMAP only; cyrus is the administrator, murder a proxy.
type site struct {
	*rig
	slapd  *authtest.Slapd
	issuer *authtest.Issuer
	kdc    *authtest.KDC
	apps   string
	host   string
}

// kpop is the port of Cyrus's POP3 with Kerberos.
const kpop = "1109"

func startSite(t testing.TB) *site {
	t.Helper()
	cyrus.Require(t)
	n, err := loopback.Claim()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { n.Release() })
	s := &site{host: n.Host(21), apps: filepath.Join(t.TempDir(), "app-passwords"), issuer: authtest.StartIssuer(t), kdc: authtest.StartKDC(t, "alice", "bob", "cyrus", "murder")}
	s.kdc.Service("imap/"+s.host, "pop/"+s.host, "sieve/"+s.host)
	s.slapd = authtest.StartSlapd(t, "",
		authtest.Person("alice", "mail: a.smith@example.org", "mailService: imap", "mailService: pop3", "mailService: sieve"),
		authtest.Person("bob", "mailService: imap"),
		authtest.Person("murder", "mailService: imap", "mailService: pop3", "mailService: sieve"))
	s.rig = startWith(t, harness.Options{Net: n, Args: []string{"--demo-backends", "0", "--admin", "cyrus:labpass", "--proxy", "murder:labpass",
		"--backend", fmt.Sprintf("be1.rig.test=%s,imap=%d,lmtp=%d,pop3=%d,sieve=%d", n.Host(11), cyrus.IMAPPort, cyrus.LMTPPort, cyrus.POP3Port, cyrus.SievePort)}},
		append(example(t, "users.ldap.campus", map[string]string{
			"urls": `["` + s.slapd.Secure + `"]`, "ca_file": s.slapd.CA, "bind_password_file": secretFile(t, authtest.Secret),
			"filter": "(&(objectClass=inetOrgPerson)(|(uid=%u)(mail=%u))(mailService=%s))",
		}), `users.oidc.campus.issuer=`+s.issuer.URL, `users.oidc.campus.audience=["imap"]`, "users.kerberos.keytab="+s.kdc.Keytab,
			"users.kerberos.realm="+authtest.Realm, "users.app_passwords="+s.apps, "users.master_separator=*", `users.proxies=["murder"]`,
			`pop3.listen=["`+s.host+`:1110","`+s.host+":"+kpop+`"]`)...)
	_, port, _ := net.SplitHostPort(s.Addr("c1", "mupdate"))
	host, _, _ := net.SplitHostPort(s.Addr("c1", "mupdate"))
	rig := cyrus.Start(t, cyrus.Options{Net: n, Backends: 1, Hosts: map[string][]string{"mupdate.rig.test": {host}}, Mupdate: "mupdate.rig.test:" + port})
	if err := s.AwaitBackends(t.Context()); err != nil {
		t.Fatal(err)
	}
	admin, err := rig.Node("be1").IMAP("cyrus")
	if err != nil {
		t.Fatal(err)
	}
	defer admin.Close()
	for _, user := range []string{"alice", "bob"} {
		if _, err := admin.OK("CREATE user.%s", user); err != nil {
			t.Fatal(err)
		}
	}
	authtest.Await(t, "the frontend to know the mailboxes", func() bool {
		out, _ := s.ctl("", "user", "test", "bob")
		return strings.Contains(out, "on be1")
	})
	return s
}

// run runs a mail program as the holder of the ticket.
func (s *site) run(stdin, program string, args ...string) string {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.t.Context(), time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Env, cmd.Stdin = append(s.kdc.Env, "HOME="+s.t.TempDir(), "RES_OPTIONS=timeout:1 attempts:1"), strings.NewReader(stdin)
	cmd.WaitDelay = time.Second
	out, err := cmd.CombinedOutput()
	return fmt.Sprintf("%s\n%v", out, err)
}

func (s *site) port(protocol string) string {
	_, port, _ := net.SplitHostPort(s.Addr("f1", protocol))
	return port
}

func TestSite(t *testing.T) {
	s := startSite(t)
	t.Run("Names", s.names)
	t.Run("Tokens", s.tokens)
	t.Run("Protocols", s.protocols)
	t.Run("AppPasswords", s.appPasswords)
	t.Run("OthersMailboxes", s.others)
	t.Run("Tickets", s.tickets)
	t.Run("Programs", s.programs)
}

var protocols = []string{"imap", "pop3", "sieve"}

func (s *site) check(t *testing.T, want, got, what string, args ...any) {
	t.Helper()
	if got != want {
		t.Errorf("%s: %s, want %s", fmt.Sprintf(what, args...), got, want)
	}
}

// However a user writes his name, he is one person, also where a program repeats it as the one to act as.
func (s *site) names(t *testing.T) {
	for _, protocol := range protocols {
		for _, name := range []string{"alice", "alice@example.org", "a.smith@example.org", "ALICE", "Alice@Example.ORG"} {
			s.check(t, "OK", s.password(protocol, name, "alice-pw"), "%s %s", protocol, name)
			s.check(t, "OK", s.sasl(protocol, "PLAIN", name+"\x00alice\x00alice-pw", true), "%s alice as %s", protocol, name)
		}
		s.check(t, "another", s.sasl(protocol, "PLAIN", "bob@example.org\x00alice\x00alice-pw", true), "%s alice as bob", protocol)
		s.check(t, "refused", s.password(protocol, "alice", "x"), "%s, wrong", protocol)
	}
	if n := len(s.log("msg=login", "source=ldap.campus")); n != len(s.log("msg=login", "source=ldap.campus", "user=alice ")) || n < 30 {
		t.Errorf("%d logins, not all of alice: %s", n, s.log("msg=login"))
	}
}

func (s *site) tokens(t *testing.T) {
	good := s.issuer.Token("one", s.issuer.Claims("alice", nil))
	for _, protocol := range protocols {
		for mech, words := range map[string]func(user, token string) string{"OAUTHBEARER": bearer, "XOAUTH2": xoauth2} {
			for _, atOnce := range []bool{true, false} {
				s.check(t, "OK", s.sasl(protocol, mech, words("alice@example.org", good), atOnce), "%s %s %v", protocol, mech, atOnce)
			}
		}
	}
}

// A directory that permits bob IMAP only is obeyed however he proves who he is.
func (s *site) protocols(t *testing.T) {
	out, code := s.ctl("", "user", "app-password", "add", "bob", "--label", "phone", "--file", s.apps, "-o", "plain")
	app := strings.ReplaceAll(strings.TrimSpace(out), " ", "")
	if code != 0 || len(app) != 16 {
		t.Fatalf("%q", out)
	}
	token := s.issuer.Token("one", s.issuer.Claims("bob", nil))
	s.kdc.Login("bob")
	for protocol, want := range map[string]string{"imap": "OK", "pop3": "refused"} {
		s.check(t, want, s.password(protocol, "bob", "bob-pw"), "%s by password", protocol)
		authtest.Await(t, protocol+" by app password: "+want, func() bool { return s.password(protocol, "bob", app) == want }) // the file is looked at once a second
		s.check(t, want, s.sasl(protocol, "XOAUTH2", xoauth2("bob", token), true), "%s by token", protocol)
	}
	if out := s.ticket("imtest", "imap"); !strings.Contains(out, "Authenticated.") {
		t.Errorf("bob's ticket for IMAP: %s", out)
	}
	if out := s.ticket("pop3test", "pop3"); strings.Contains(out, "Authenticated.") || !strings.Contains(out, "[AUTH]") {
		t.Errorf("bob's ticket for POP3: %s", out)
	}
}

// One password for each program: it is told apart in the log, opens what it is for, and ends by itself.
func (s *site) appPasswords(t *testing.T) {
	made := map[string]string{}
	for _, label := range []string{"phone", "laptop", "old"} { // a file with the last one has all
		args := map[string][]string{"laptop": {"--protocol", "imap"}}[label]
		out, code := s.ctl("", append([]string{"user", "app-password", "add", "alice", "--label", label, "--file", s.apps, "-o", "plain"}, args...)...)
		if made[label] = strings.TrimSpace(out); code != 0 {
			t.Fatal(out)
		}
	}
	authtest.Await(t, "the app passwords to be read", func() bool { return s.password("imap", "alice", made["old"]) == "OK" })
	for label, pop3 := range map[string]string{"phone": "OK", "laptop": "refused", "old": "OK"} {
		s.check(t, "OK", s.password("imap", "alice@example.org", made[label]), "%s, IMAP", label)
		s.check(t, pop3, s.password("pop3", "alice", made[label]), "%s, POP3", label)
		if len(s.log("msg=login", "user=alice ", "source=app_passwords", "label="+label)) == 0 {
			t.Errorf("the log does not name %s", label)
		}
	}
	if out, code := s.ctl(made["phone"]+"\n", "user", "test", "a.smith@example.org", "--password"); code != 0 || !strings.Contains(out, "yes (phone)") {
		t.Errorf("exit %d: %s", code, out)
	}
	var sessions []*talk
	for _, protocol := range protocols {
		sessions = append(sessions, s.session(protocol, "", "alice", made["old"]))
	}
	if out, code := s.ctl("", "user", "app-password", "remove", "alice", "old", "--file", s.apps); code != 0 {
		t.Fatal(out)
	}
	s.expectClosed(sessions...)
	authtest.Await(t, "a removed password to be refused", func() bool { return s.password("imap", "alice", made["old"]) == "refused" })
	s.check(t, "OK", s.password("imap", "alice", made["phone"]), "another password, after that")
}

// An administrator may act for all, a proxy for all but administrators, and others for nobody.
func (s *site) others(t *testing.T) {
	proxy := s.issuer.Token("one", s.issuer.Claims("murder", nil))
	for _, protocol := range protocols {
		for _, c := range [][3]string{{"alice*cyrus", "labpass", "OK"}, {"alice*murder", "murder-pw", "OK"}, {"cyrus*murder", "murder-pw", "another"}, {"cyrus*alice", "alice-pw", "another"}, {"alice*cyrus", "alice-pw", "refused"}} {
			s.check(t, c[2], s.password(protocol, c[0], c[1]), "%s %s", protocol, c[0])
		}
		s.check(t, "OK", s.sasl(protocol, "OAUTHBEARER", bearer("alice", proxy), true), "%s: a proxy's token for alice", protocol)
		s.check(t, "another", s.sasl(protocol, "OAUTHBEARER", bearer("cyrus", proxy), true), "%s: a proxy's token for cyrus", protocol)
	}
	s.kdc.Login("murder")
	if out := s.ticket("imtest", "imap", "-u", "cyrus"); !strings.Contains(out, "AUTHORIZATIONFAILED") {
		t.Errorf("a proxy's ticket for cyrus: %s", out)
	}
	s.kdc.Login("cyrus")
	if out := s.ticket("imtest", "imap", "-u", "alice"); !strings.Contains(out, "Authenticated.") || len(s.log("msg=login", "user=alice ", "by=cyrus", "mech=GSSAPI")) != 1 {
		t.Errorf("an administrator's ticket for alice: %s", out)
	}
}

// ticket runs one of Cyrus's test programs.
func (s *site) ticket(program, protocol string, args ...string) string {
	s.t.Helper()
	program = authtest.Need(s.t, "cyrus-clients", program, "/usr/lib/cyrus/bin")
	return s.run("", program, append(args, "-m", "GSSAPI", "-p", s.port(protocol), s.host)...)
}

func (s *site) tickets(t *testing.T) {
	s.kdc.Login("alice")
	for program, protocol := range map[string]string{"imtest": "imap", "pop3test": "pop3", "sivtest": "sieve"} {
		for _, args := range [][]string{{"-t", ""}, nil} {
			if out := s.ticket(program, protocol, args...); !strings.Contains(out, "Authenticated.") || !strings.Contains(out, "Security strength factor: ") {
				t.Errorf("%s %q: %s", program, args, out)
			}
		}
	}
}

// The programs that people have get their mail by password, token and ticket.
func (s *site) programs(t *testing.T) {
	c, err := imapline.Login(s.Addr("f1", "imap"), "alice", "alice-pw")
	if err == nil {
		err = c.Append("INBOX", "From: a@example.org\r\nSubject: hello\r\nMessage-ID: <hello@example.org>\r\n\r\nhello\r\n")
		c.Close()
	}
	if err != nil {
		t.Fatal(err)
	}
	s.kdc.Login("alice")
	token := s.issuer.Token("one", s.issuer.Claims("alice", nil))
	imap, pop := "imap://"+s.Addr("f1", "imap")+"/INBOX;MAILINDEX=1", "pop3://"+s.Addr("f1", "pop3")+"/1"
	dir := t.TempDir()
	file := func(name, text string) string {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, []byte(text), 0o700); err != nil {
			t.Fatal(err)
		}
		return path
	}
	python := file("get.py", `import imaplib, sys
m = imaplib.IMAP4(sys.argv[1], int(sys.argv[2]))
if sys.argv[3] == "token":
    m.authenticate("XOAUTH2", lambda _: ("user=alice@example.org\x01auth=Bearer %s\x01\x01" % sys.argv[4]).encode())
else:
    m.login("alice", sys.argv[4])
m.select()
print(m.fetch("1", "(BODY[])"))
`)
	sync := func(name, mechs, more string) string {
		if err := os.Mkdir(filepath.Join(dir, name), 0o700); err != nil {
			t.Fatal(err)
		}
		return file(name+".mbsync", fmt.Sprintf("IMAPStore far\nHost %s\nPort %s\nSSLType None\nUser alice\nAuthMechs %s\n%s\nMaildirStore near\nPath %s/\nInbox %s/INBOX\n\nChannel all\nFar :far:\nNear :near:\nCreate Near\nSyncState *\n",
			s.host, s.port("imap"), mechs, more, filepath.Join(dir, name), filepath.Join(dir, name)))
	}
	for _, c := range []struct {
		name string
		args []string
		from string // a folder in which the message must then be
	}{
		{"curl, password", []string{"curl", "-sv", "-u", "alice:alice-pw", imap}, ""},
		{"curl, token", []string{"curl", "-sv", "-u", "alice:", "--oauth2-bearer", token, imap}, ""},
		{"curl, token, POP3", []string{"curl", "-sv", "-u", "alice:", "--oauth2-bearer", token, pop}, ""},
		{"imaplib, password", []string{"python3", python, s.host, s.port("imap"), "password", "alice-pw"}, ""},
		{"imaplib, token", []string{"python3", python, s.host, s.port("imap"), "token", token}, ""},
		{"mbsync, password", []string{"mbsync", "-c", sync("password", "PLAIN", "Pass alice-pw\n"), "all"}, "password"},
		{"mbsync, ticket", []string{"mbsync", "-c", sync("ticket", "GSSAPI", ""), "all"}, "ticket"},
		{"fetchmail, ticket, kpop", []string{"fetchmail", "-v", "--nosyslog", "--keep", "--pidfile", filepath.Join(dir, "pid"), "-f",
			file("fetchmailrc", "poll "+s.host+" proto POP3 port "+kpop+" auth gssapi user alice sslproto '' mda 'cat'\n")}, ""},
		{"mpop, ticket, kpop", []string{"mpop", "--host=" + s.host, "--port=" + kpop, "--auth=gssapi", "--user=alice", "--tls=off", "--keep=on", "--delivery=mbox," + filepath.Join(dir, "mpop"), "--uidls-file=" + filepath.Join(dir, "uidls")}, "mpop"},
	} {
		authtest.Need(t, c.args[0], c.args[0])
		out := s.run("", c.args[0], c.args[1:]...)
		if c.from != "" {
			files, _ := filepath.Glob(filepath.Join(dir, c.from, "INBOX", "*", "*"))
			for _, f := range append(files, filepath.Join(dir, c.from)) {
				text, _ := os.ReadFile(f)
				out += string(text)
			}
		}
		if !strings.Contains(out, "hello@example.org") {
			t.Errorf("%s: %s", c.name, out)
		}
	}
	// curl does not ask who the server is: its login could be recorded and played again.
	s.run("", "curl", "-s", "-u", "alice@"+authtest.Realm+":", "--login-options", "AUTH=GSSAPI", imap)
	if n := len(s.log("msg=\"login refused\"", "mech=GSSAPI", "did not request mutual authentication")); n != 1 {
		t.Errorf("%d refusals of curl's ticket", n)
	}
}
