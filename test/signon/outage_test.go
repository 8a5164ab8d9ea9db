//go:build cyrus

package signon

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"murder/internal/auth/authtest"
)

// crowd logs n users in at once, and returns how often each answer came and how long each took.
func (r *rig) crowd(n int, user func(i int) (name, password string)) (answers map[string]int, took []time.Duration) {
	var mu sync.Mutex
	var all sync.WaitGroup
	answers = map[string]int{}
	for i := range n {
		all.Go(func() {
			began := time.Now()
			got := r.login(user(i))
			mu.Lock()
			defer mu.Unlock()
			answers[got]++
			took = append(took, time.Since(began))
		})
	}
	all.Wait()
	slices.Sort(took)
	return answers, took
}

// The directory hangs and comes back: who was here lately gets in, nobody hears of a wrong password, and the users of
// the file notice nothing.
func TestOutage(t *testing.T) {
	r, slapd := campus(t, "users.master_separator=*")
	for _, user := range []string{"alice", "u1"} {
		if got := r.login(user, map[string]string{"alice": "alice-pw", "u1": "labpass"}[user]); got != "OK" {
			t.Fatalf("%s: %s", user, got)
		}
	}
	if out, code := r.ctl("", "user", "flush-cache", "--all"); code != 0 {
		t.Fatal(out)
	}
	r.login("alice", "alice-pw")
	slapd.Freeze()
	if got := r.login("bob", "bob-pw"); got != "UNAVAILABLE" {
		t.Errorf("bob, while the directory hangs: %s", got)
	}
	for user, want := range map[string]string{"alice*cyrus": "OK", "dvae*cyrus": "UNAVAILABLE"} {
		if got := r.login(user, "labpass"); got != want {
			t.Errorf("%s, while the directory hangs: %s", user, got)
		}
	}
	if said := r.log("no server of an authentication source responds", slapd.Secure+": no answer: ", "took more than 2s", "hint="); len(said) != 1 {
		t.Errorf("the outage is logged as %q", r.log("sign-on s"))
	} else {
		t.Log(said[0])
	}
	// One of these may be the question that finds out whether the directory is back.
	strangers, slow := r.crowd(500, func(i int) (string, string) { return fmt.Sprint("stranger", i), "x" })
	if strangers["UNAVAILABLE"] != 500 {
		t.Errorf("strangers: %v", strangers)
	}
	known, quick := r.crowd(500, func(i int) (string, string) {
		return []string{"alice", "u1"}[i%2], []string{"alice-pw", "labpass"}[i%2]
	})
	if known["OK"] != 500 {
		t.Errorf("who was here lately, and the users of the file: %v", known)
	}
	t.Logf("told to come later: median %v of 500 at once, the slowest %v; logged in: median %v, the slowest %v", slow[250], slow[499], quick[250], quick[499])
	one := func(user, password, want string) time.Duration {
		var took []time.Duration
		for range 50 {
			answers, t := r.crowd(1, func(int) (string, string) { return user, password })
			took = append(took, t...)
			if answers[want] != 1 {
				r.t.Errorf("%s, one by one: %v", user, answers)
			}
		}
		slices.Sort(took)
		return took[25]
	}
	t.Logf("one by one: told to come later %v, logged in %v", one("bob", "bob-pw", "UNAVAILABLE"), one("u1", "labpass", "OK"))
	if out, code := r.ctl("bob-pw\n", "user", "test", "bob", "--password"); code != 3 || !strings.Contains(out, "no answer") {
		t.Errorf("exit %d: %s", code, out)
	}
	if out, _ := r.ctl("", "doctor"); !strings.Contains(out, slapd.Secure) {
		t.Errorf("doctor does not name the directory: %s", out)
	}
	slapd.Thaw()
	began := time.Now()
	authtest.Await(t, "the directory to be asked again", func() bool { return r.login("bob", "bob-pw") == "OK" })
	t.Logf("back after %v", time.Since(began))
}

// A new password counts at once, and the old one is out; an expired one is called that; groups may be nested elsewhere.
func TestPasswordsChange(t *testing.T) {
	r, slapd := campus(t, "users.remember=5m")
	try := func(user, password, want string) {
		t.Helper()
		if got := r.login(user, password); got != want {
			t.Errorf("%s %s: %s, want %s", user, password, got, want)
		}
	}
	try("alice", "alice-pw", "OK")
	slapd.Set("uid=alice,ou=people", "userPassword", "fresh")
	try("alice", "fresh", "OK")
	try("alice", "alice-pw", "AUTHENTICATIONFAILED")
	slapd.Set("uid=alice,ou=people", "userPassword", "fresher")
	try("alice", "fresh", "OK") // remembered
	if out, code := r.ctl("", "user", "flush-cache", "Alice"); code != 0 {
		t.Error(out)
	}
	try("alice", "fresh", "AUTHENTICATIONFAILED")
	try("alice", "fresher", "OK")
	slapd.Set("uid=alice,ou=people", "userPassword", "freshest")
	if err := r.Signal("f1", syscall.SIGHUP); err != nil {
		t.Fatal(err)
	}
	authtest.Await(t, "SIGHUP to make the frontend forget", func() bool { return r.login("alice", "fresher") == "AUTHENTICATIONFAILED" })
	slapd.Add("dn: cn=short\nobjectClass: device\nobjectClass: pwdPolicy\npwdAttribute: userPassword\npwdMaxAge: 1",
		authtest.Person("old", "pwdPolicySubentry: cn=short,dc=example,dc=org"))
	authtest.Await(t, "a password to expire", func() bool {
		r.ctl("", "user", "flush-cache", "old")
		return r.login("old", "old-pw") == "EXPIRED"
	})
	try("old", "x", "AUTHENTICATIONFAILED")
}

// The first of two directories is killed under logins: nobody is refused.
func TestFirstDirectoryEnds(t *testing.T) {
	const logins = 1000
	first := authtest.StartSlapd(t, "", people(logins)...)
	second := authtest.StartSlapd(t, "", people(logins)...)
	r := start(t, `users.ldap.a.urls=["`+first.URL+`","`+second.URL+`"]`, "users.ldap.a.allow_plaintext=true", "imap.autocreate=false",
		"users.ldap.a.bind_dn="+authtest.Service, "users.ldap.a.bind_password_file="+secretFile(t, authtest.Secret),
		"users.ldap.a.base="+authtest.People, "users.ldap.a.filter=(uid=%u)")
	var once sync.Once
	answers, took := r.crowd(logins, func(i int) (string, string) {
		if i == logins/2 {
			once.Do(first.Kill)
		}
		return fmt.Sprint("p", i), fmt.Sprint("p", i, "-pw")
	})
	if answers["OK"] != logins {
		t.Errorf("%v", answers)
	}
	t.Logf("slowest %v", took[len(took)-1])
	if n := len(r.log("authentication server does not respond")); n != 1 {
		t.Errorf("%d warnings", n)
	}
}

func people(n int) []string {
	var list []string
	for i := range n {
		list = append(list, authtest.Person(fmt.Sprint("p", i)))
	}
	return list
}

// A database of which a pool stands before is restarted under logins: nobody hears of a wrong password, and who is in a
// directory before it is not taken from the database while that is down.
func TestDatabaseRestarts(t *testing.T) {
	slapd := authtest.StartSlapd(t, "", authtest.Person("alice"))
	pg := authtest.StartPostgres(t, "", `CREATE TABLE users (login text, password text)`, `INSERT INTO users VALUES ('alice','{PLAIN}other-pw'), ('bob','{PLAIN}bob-pw')`)
	r := start(t, "users.remember=0", `users.sql.old.urls=["`+pg.Pool()+`"]`, "users.sql.old.password_file="+secretFile(t, authtest.Secret),
		"users.sql.old.query=SELECT password FROM users WHERE login = '%u'", `users.ldap.campus.urls=["`+slapd.URL+`"]`, "users.ldap.campus.allow_plaintext=true",
		"users.ldap.campus.bind_dn="+authtest.Service, "users.ldap.campus.bind_password_file="+secretFile(t, authtest.Secret), "users.ldap.campus.base="+authtest.People, "users.ldap.campus.filter=(uid=%u)")
	if got := r.login("bob", "bob-pw"); got != "OK" {
		t.Fatal(got)
	}
	answers := map[string]int{}
	stop, ended := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(ended)
		for {
			select {
			case <-stop:
				return
			default:
				answers[r.login("bob", "bob-pw")]++
			}
		}
	}()
	pg.Stop(syscall.SIGINT)
	if got := r.login("alice", "alice-pw"); got != "OK" {
		t.Errorf("alice of the directory, while the database is down: %s", got)
	}
	pg.Restart()
	authtest.Await(t, "the database to be asked again", func() bool { return r.login("bob", "bob-pw") == "OK" })
	close(stop)
	<-ended
	t.Logf("answers: %v", answers)
	if answers["OK"]+answers["UNAVAILABLE"] == 0 || len(answers) > 2 || answers["AUTHENTICATIONFAILED"] > 0 {
		t.Errorf("answers: %v", answers)
	}
	if got := r.login("alice", "other-pw"); got != "AUTHENTICATIONFAILED" {
		t.Errorf("the database's password of alice: %s", got)
	}
	slapd.Kill()
	if got := r.login("alice", "other-pw"); got != "UNAVAILABLE" {
		t.Errorf("the same while the directory is down: %s", got)
	}
}

// An issuer that is down or slow delays nobody but those whose token needs it, and their programs keep the token.
func TestIssuerOutage(t *testing.T) {
	issuer := authtest.StartIssuer(t)
	issuer.Down(true)
	r := start(t, example(t, "users.oidc.keycloak", map[string]string{"issuer": issuer.URL})...)
	token := func(key string) string {
		c := r.talk("imap")
		defer c.conn.Close()
		c.start("OAUTHBEARER", b64(bearer("u1", issuer.Token(key, issuer.Claims("u1", map[string]any{"email": "u1"})))))
		line := c.until("a ", "+ ") // an error message would begin with "+"
		return strings.Join(strings.Fields(line)[:min(3, len(strings.Fields(line)))], " ")
	}
	if got := token("one"); got != "a NO [UNAVAILABLE]" {
		t.Errorf("an issuer that is down from the beginning: %s", got)
	}
	issuer.Down(false)
	authtest.Await(t, "the issuer to be asked again", func() bool { return strings.HasPrefix(token("one"), "a OK") })
	issuer.NewKey("two")
	issuer.Slow(10 * time.Second)
	waiting := make(chan string, 1)
	go func() { waiting <- token("two") }()
	for range 20 {
		if got, file := token("one"), r.login("u2", "labpass"); !strings.HasPrefix(got, "a OK") || file != "OK" {
			t.Errorf("a known key: %s; the users file: %s", got, file)
		}
	}
	if got := <-waiting; got != "a NO [UNAVAILABLE]" {
		t.Errorf("a new key, while the issuer is slow: %s", got)
	}
}
