//go:build cyrus

package signon

import (
	"errors"
	"io"
	"os"
	"strings"
	"testing"
	"time"

	"murder/internal/auth/authtest"
)

// Nothing tells a frontend of a change in the directory, and it has cached the logins.
func TestRightsRemovedInDirectory(t *testing.T) {
	t.Parallel()
	const (
		groups = ",ou=groups,dc=example,dc=org"
		people = ",ou=people,dc=example,dc=org"
	)
	r, slapd := campus(t, `users.admins=["group:cn=inner`+groups+`"]`, `users.proxies=["group:cn=web`+groups+`"]`,
		`lmtp.admins=["group:cn=mta`+groups+`"]`, "lmtp.trusted_networks=[]", "users.pause=1ms")
	slapd.Add(authtest.Person("dave"), authtest.Person("erin"),
		"dn: cn=web,ou=groups\nobjectClass: groupOfNames\nmember: uid=bob"+people+"\nmember: uid=dave"+people,
		"dn: cn=mta,ou=groups\nobjectClass: groupOfNames\nmember: uid=erin"+people)
	open := func(authz, user string) *talk {
		c := r.talk("imap")
		t.Cleanup(func() { c.conn.Close() })
		c.start("PLAIN", b64(authz+"\x00"+user+"\x00"+user+"-pw"))
		if got := c.outcome(); got != "OK" {
			t.Fatalf("%s as %q: %s", user, authz, got)
		}
		c.conn.SetDeadline(time.Now().Add(2 * time.Minute))
		return c
	}
	lose := []*talk{open("", "alice"), open("u2", "alice"), open("u2", "bob")}
	keep := []*talk{open("", "bob"), open("u2", "dave")}
	mta := r.talk("lmtp")
	defer mta.conn.Close()
	mta.conn.SetDeadline(time.Now().Add(2 * time.Minute))
	mta.say("LHLO mta\r\nAUTH PLAIN %s", b64("\x00erin\x00erin-pw"))
	mta.until("235 ")

	slapd.Set("cn=mta,ou=groups", "member", "uid=carol"+people)
	slapd.Set("cn=inner,ou=groups", "member", "uid=carol"+people)
	slapd.Set("cn=web,ou=groups", "member", "uid=dave"+people)

	for i, c := range lose {
		if _, err := io.Copy(io.Discard, c.conn); errors.Is(err, os.ErrDeadlineExceeded) {
			t.Fatalf("session %d outlasts its right", i)
		}
	}
	for _, c := range keep {
		c.say("n NOOP")
		if got := c.until("n "); !strings.Contains(got, "n OK") {
			t.Errorf("a session that has lost no right: %s", got)
		}
	}
	mta.say("MAIL FROM:<>")
	if got := mta.until("2", "4", "5"); !strings.HasPrefix(got, "421") {
		t.Errorf("the former MTA: %s", got)
	}
	for _, user := range []string{"alice", "bob"} {
		authtest.Await(t, "the cached rights of "+user+" to end", func() bool { return r.plain("u2", user, user+"-pw") == "AUTHORIZATIONFAILED" })
	}
}
