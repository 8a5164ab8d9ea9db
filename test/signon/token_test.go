//go:build cyrus

package signon

import (
	"strings"
	"syscall"
	"testing"

	"murder/internal/auth/authtest"
	"murder/test/kit/imapline"
)

// Tokens open all three protocols, and whatever a client says to a refusal, it hears of it once and goes on.
func TestTokens(t *testing.T) {
	issuer := authtest.StartIssuer(t)
	r := start(t, "users.oidc.campus.issuer="+issuer.URL, `users.oidc.campus.audience=["imap"]`)
	good, old := issuer.Token("one", issuer.Claims("u1", nil)), issuer.Token("one", issuer.Claims("u1", map[string]any{"exp": 1}))
	stranger := issuer.Token("one", issuer.Claims("stranger", nil))
	first := map[string]func(user, token string) string{"OAUTHBEARER": bearer, "XOAUTH2": xoauth2}
	for mech, words := range first {
		ir := func(user, token string) string { return b64(words(user, token)) }
		for _, c := range []struct{ user, token, want string }{{"u1", good, "OK"}, {"u1@example.org", good, "OK"}, {"u2", good, "AUTHORIZATIONFAILED"}, {"stranger", stranger, "AUTHENTICATIONFAILED"}} {
			if got := r.imap(func(conn *imapline.Conn) error {
				_, err := conn.OK("AUTHENTICATE %s %s", mech, ir(c.user, c.token))
				return err
			}); got != c.want {
				t.Errorf("%s as %s: %s, want %s", mech, c.user, got, c.want)
			}
		}
		for _, protocol := range []string{"imap", "pop3", "sieve"} {
			// The last is neomutt's of 2022: an octet, and the next command on the same line.
			for _, answer := range []string{"AQ==", "", "*", ir("u1", old), "an noop", "\x01b AUTHENTICATE XOAUTH2"} {
				if protocol == "sieve" {
					answer = `"` + answer + `"` // RFC 5804 section 2.1: each response is a string
				}
				r.refused(t, protocol, mech, ir("u1", old), answer)
			}
			c := r.talk(protocol) // hangs up at once
			c.start(mech, ir("u1", old))
			c.challenge()
			c.conn.Close()
		}
	}
	authtest.Await(t, "each refusal to be in the log", func() bool {
		return len(r.log(`msg="login refused"`, "source=oidc.campus", "token expired", "user=u1")) == 2*3*7
	})
	for _, c := range []struct {
		token, want string
		code        int
	}{{good, "yes: the token belongs to u1", 0}, {old, "may not log in: the token expired", 1}, {stranger, "no source knows this user", 1}} {
		if out, code := r.ctl("", "user", "test", "u1", "--token", secretFile(t, c.token)); code != c.code || !strings.Contains(out, c.want) {
			t.Errorf("exit %d: %s", code, out)
		}
	}
	admin := issuer.Token("one", issuer.Claims("cyrus", nil))
	if got := r.sasl("imap", "XOAUTH2", xoauth2("u1", admin), true); got != "refused" || len(r.log("set users.oidc.campus.allow_admins")) != 1 {
		t.Errorf("the issuer's user cyrus, for u1: %s", got)
	}
	issuer.Withdraw("one")
	if err := r.Signal("f1", syscall.SIGHUP); err != nil {
		t.Fatal(err)
	}
	authtest.Await(t, "a withdrawn key to be refused after SIGHUP", func() bool { return r.sasl("imap", "XOAUTH2", xoauth2("u1", good), true) == "refused" })
	if len(r.log(good)) != 0 {
		t.Error("a token is in the log")
	}
}

// refused sends an expired token, answers the error message, and wants one refusal and a connection that still works.
func (r *rig) refused(t *testing.T, protocol, mech, token, answer string) {
	t.Helper()
	c := r.talk(protocol)
	defer c.conn.Close()
	c.start(mech, token)
	c.challenge()
	c.say("%s", answer)
	if got := c.outcome(); got != "refused" {
		t.Errorf("%s %s, after %.10q: %s", protocol, mech, answer, got)
	}
	c.say("%s", map[string]string{"imap": "b NOOP", "pop3": "CAPA", "sieve": "NOOP"}[protocol])
	c.until("b OK", "+OK", "OK")
}
