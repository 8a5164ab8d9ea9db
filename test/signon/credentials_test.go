//go:build cyrus

package signon

import (
	"errors"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"murder/internal/auth/authtest"
	"murder/test/kit/harness"
	"murder/test/kit/imapline"
	"murder/test/kit/loopback"
)

const revokedWithin = 10 * time.Second

func (r *rig) must(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

// mustCtl runs murderctl against a node.
func (r *rig) mustCtl(node, stdin string, args ...string) string {
	r.t.Helper()
	out, code := r.ctl(stdin, append(args, "--addr", r.Env(strings.ToUpper(node)+"_ADMIN"))...)
	if code != 0 {
		r.t.Fatalf("%q: exit %d: %s", args, code, out)
	}
	return out
}

func (r *rig) soon(what string, done func() bool) {
	r.t.Helper()
	for limit := time.Now().Add(revokedWithin); !done(); time.Sleep(50 * time.Millisecond) {
		if time.Now().After(limit) {
			r.t.Fatalf("not within %v: %s", revokedWithin, what)
		}
	}
}

// expectLogin waits until a frontend accepts or refuses a password.
func (r *rig) expectLogin(node, user, password string, accepted bool) {
	r.t.Helper()
	r.soon(node+" changes its response to "+user+" and "+password, func() bool {
		c, err := imapline.Login(r.Addr(node, "imap"), user, password)
		if err == nil {
			c.Close()
		}
		return accepted && err == nil || !accepted && err != nil && strings.Contains(err.Error(), "AUTHENTICATIONFAILED")
	})
}

// session logs in at f1.
func (r *rig) session(protocol, authz, user, password string) *talk {
	r.t.Helper()
	c := r.talk(protocol)
	r.t.Cleanup(func() { c.conn.Close() })
	c.start("PLAIN", b64(authz+"\x00"+user+"\x00"+password))
	if got := c.outcome(); got != "OK" {
		r.t.Fatalf("%s, %s: %s", protocol, user, got)
	}
	return c
}

func (r *rig) expectClosed(sessions ...*talk) {
	r.t.Helper()
	for i, c := range sessions {
		r.must(c.conn.SetDeadline(time.Now().Add(revokedWithin)))
		if _, err := io.Copy(io.Discard, c.conn); errors.Is(err, os.ErrDeadlineExceeded) {
			r.t.Fatalf("session %d (%s) outlasts its credential", i, c.protocol)
		}
	}
}

// The commands run on f2, and its files are never copied. Each frontend has its own salts.
func TestRevokedOnAllFrontends(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	users := func(node string) string { return filepath.Join(dir, node+"-users") }
	apps := func(node string) string { return filepath.Join(dir, node+"-apps") }
	o := harness.Options{Frontends: 2, Moves: true}
	for _, node := range []string{"f1", "f2"} {
		if err := os.WriteFile(users(node), []byte("plain:{PLAIN}old\nlate:{PLAIN}old\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		o.Args = append(o.Args, "--set", node+"/users.file="+users(node), "--set", node+"/users.app_passwords="+apps(node))
	}
	r := startWith(t, o, "users.failures=1000", "lmtp.trusted_networks=[]")
	user := func(node, password string, args ...string) string {
		return r.mustCtl(node, password+"\n", slices.Concat([]string{"user"}, args, []string{"-f", users(node)})...)
	}
	var phone string
	for _, node := range []string{"f2", "f1"} {
		user(node, "old", "add", "jane")
		user(node, "old", "add", "kim")
		user(node, "old", "add", "boss", "--admin")
		phone = r.mustCtl(node, "", "user", "app-password", "add", "kim", "--label", "phone", "-f", apps(node), "-o", "plain")
	}
	phone, _, _ = strings.Cut(phone, "\n")
	r.must(r.AwaitBackends(t.Context()))
	r.expectLogin("f1", "kim", phone, true)
	r.expectLogin("f1", "boss", "old", true)
	kim := r.session("imap", "", "kim", "old")

	jane := r.session("imap", "", "jane", "old")
	if out := user("f2", "new", "passwd", "jane"); out != "" {
		t.Errorf("a warning: %s", out)
	}
	r.expectClosed(jane)
	r.expectLogin("f1", "jane", "old", false)
	user("f1", "new", "passwd", "jane") // the same change, which must not revoke f2's line
	r.expectLogin("f1", "jane", "new", true)
	r.AwaitEqual(t)
	r.expectLogin("f2", "jane", "new", true)
	user("f2", "newest", "passwd", "jane")
	r.expectLogin("f1", "jane", "new", false)

	onPhone := r.session("imap", "", "kim", phone)
	r.mustCtl("f2", "", "user", "app-password", "remove", "kim", "phone", "-f", apps("f2"))
	r.expectClosed(onPhone)
	r.expectLogin("f1", "kim", phone, false)

	acting, mta := r.session("imap", "kim", "boss", "old"), r.talk("lmtp")
	defer mta.conn.Close()
	mta.say("LHLO mta\r\nAUTH PLAIN %s", b64("\x00boss\x00old"))
	mta.until("235 ")
	user("f2", "old", "add", "boss")
	r.expectClosed(acting)
	mta.say("MAIL FROM:<>")
	if got := mta.until("2", "4", "5"); !strings.HasPrefix(got, "421") || r.plain("kim", "boss", "old") == "OK" {
		t.Errorf("the former administrator keeps a right: %s", got)
	}

	user("f2", "", "remove", "plain")
	r.expectLogin("f1", "plain", "old", false)
	r.mustCtl("c1", "", "user", "unlock", "plain", "--reset", "revocations")
	r.expectLogin("f1", "plain", "old", true)
	user("f2", "old", "add", "plain", "--form", "plain")
	user("f2", "", "remove", "plain")
	r.expectLogin("f1", "plain", "old", false)
	user("f2", "old", "add", "plain", "--form", "plain")
	r.expectLogin("f1", "plain", "old", true)

	// f1 still has the removed line, so the same command replaces a line there, but not on f2.
	user("f2", "", "remove", "jane")
	user("f2", "again", "add", "jane")
	user("f1", "again", "add", "jane")
	r.AwaitEqual(t)
	r.expectLogin("f1", "jane", "again", true)
	r.expectLogin("f2", "jane", "again", true)

	// A file that no node uses is only a draft.
	text, err := os.ReadFile(users("f1"))
	r.must(err)
	r.must(os.WriteFile(users("draft"), text, 0o600))
	r.mustCtl("f2", "", "user", "remove", "kim", "-f", users("draft"))

	r.must(r.Kill("c1"))
	if out := user("f2", "", "remove", "late"); !strings.Contains(out, "may accept the old credential") {
		t.Errorf("without a quorum: %q", out)
	}
	r.must(r.Kill("f2"))
	r.must(r.StartAll([]string{"c1", "f2"}))
	r.expectLogin("f1", "late", "old", false)
	kim.say("n NOOP")
	if got := kim.until("n "); !strings.Contains(got, "n OK") {
		t.Errorf("a session whose password is valid: %s", got)
	}

	backup := filepath.Join(dir, "backup")
	r.mustCtl("c1", "", "backup", "save", backup)
	next := startWith(t, harness.Options{Args: []string{"--demo-backends", "0"}}, "users.file="+users("f1"))
	next.expectLogin("f1", "late", "old", true)
	next.mustCtl("c1", "", "backup", "restore", backup, "--yes")
	next.expectLogin("f1", "late", "old", false)
}

func TestPasswordChangedInDirectory(t *testing.T) {
	t.Parallel()
	n, err := loopback.ClaimOrWait()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { n.Release() })
	slapd := authtest.StartSlapd(t, "", authtest.Person("alice"))
	dav, console := n.Host(21)+":8008", n.Host(21)+":7415"
	r := startWith(t, harness.Options{Net: n}, `users.ldap.campus.urls=["`+slapd.URL+`"]`, "users.ldap.campus.allow_plaintext=true",
		"users.ldap.campus.bind_dn="+authtest.Service, "users.ldap.campus.bind_password_file="+secretFile(t, authtest.Secret),
		"users.ldap.campus.base="+authtest.People, "users.ldap.campus.filter=(uid=%u)",
		"http.listen="+dav, "console.listen="+console, `console.readers=["alice"]`)

	client := &http.Client{Transport: &http.Transport{}, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	defer client.CloseIdleConnections()
	var cookies []*http.Cookie
	refused := func(url string) bool {
		req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, url, nil)
		r.must(err)
		for _, c := range cookies {
			req.AddCookie(c)
		}
		resp, err := client.Do(req)
		r.must(err)
		defer resp.Body.Close()
		_, err = io.Copy(io.Discard, resp.Body) // so that the connection is reused
		r.must(err)
		return resp.StatusCode == http.StatusUnauthorized
	}
	resp, err := client.PostForm("http://"+console+"/login", map[string][]string{"user": {"alice"}, "password": {"alice-pw"}})
	r.must(err)
	resp.Body.Close()
	cookies = resp.Cookies()
	calendar, page := "http://alice:alice-pw@"+dav+"/dav/calendars/user/alice/", "http://"+console+"/mailboxes"
	if r.login("alice", "alice-pw") != "OK" || refused(calendar) || refused(page) {
		t.Fatalf("refused before the change; the console's login: %s", resp.Status)
	}

	slapd.Set("uid=alice,ou=people", "userPassword", "new")
	began := time.Now()
	r.soon("all protocols refuse the old password", func() bool {
		return !slices.Contains([]bool{r.login("alice", "alice-pw") == "AUTHENTICATIONFAILED", refused(calendar), refused(page)}, false)
	})
	t.Log("refused after", time.Since(began))
}

func TestTokenBinding(t *testing.T) {
	t.Parallel()
	issuer := authtest.StartIssuer(t)
	r := startWith(t, harness.Options{Moves: true}, "users.oidc.campus.issuer="+issuer.URL, `users.oidc.campus.audience=["imap"]`)
	r.must(r.AwaitBackends(t.Context()))
	token := func(user string, subject any) string {
		return issuer.Token("one", issuer.Claims(user, map[string]any{"sub": subject}))
	}
	expect := func(user, subject, want string) {
		t.Helper()
		if got := r.sasl("imap", "XOAUTH2", xoauth2(user, token(user, subject)), true); got != want {
			t.Fatalf("%s as %s: %s, want %s", subject, user, got, want)
		}
	}
	const refused = "refused"

	r.mustCtl("f1", "", "user", "test", "u1", "--token", secretFile(t, token("u1", "tester"))) // which binds nothing
	expect("u1", "mallory", "OK")
	expect("u1", "ursula", refused)
	expect("u2", "mallory", refused)
	for want, subject := range map[string]any{"--reset binding": "ursula", "has no sub": nil} {
		if out, code := r.ctl("", "user", "test", "u1", "--token", secretFile(t, token("u1", subject))); code == 0 || !strings.Contains(out, want) {
			t.Errorf("exit %d, want %q: %s", code, want, out)
		}
	}

	r.mustCtl("f1", "", "user", "unlock", "U1", "--reset", "binding")
	expect("u1", "ursula", "OK")
	expect("u1", "mallory", refused)
	expect("u2", "mallory", "OK")

	r.mustCtl("c1", "", "mailbox", "delete", "u1", "--yes", "--permanent")
	r.AwaitEqual(t)
	expect("u1", "successor", "OK")

	r.must(r.Kill("c1"))
	expect("u2", "mallory", "OK")
	expect("u1", "ursula", refused)
	expect("u3", "newcomer", "unavailable")
}
