//go:build cyrus

package cyrus

import (
	"fmt"
	"net/textproto"
	"strings"
	"testing"

	"murder/internal/backendcheck"
)

// converse sends commands and requires a response line with the given prefix to the greeting and to each.
func converse(t *testing.T, addr, prefix string, commands ...string) {
	t.Helper()
	c, err := textproto.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	for _, command := range append([]string{""}, commands...) {
		if command != "" {
			err = c.PrintfLine("%s", command)
		}
		line := `"`
		for err == nil && strings.HasPrefix(line, `"`) { // ManageSieve's capabilities
			line, err = c.ReadLine()
		}
		if err != nil || !strings.HasPrefix(line, prefix) {
			t.Fatalf("%q at %s: %q, %v", command, addr, line, err)
		}
	}
}

// Everything works with the lines of docs/reference/backend-manual-setup.md, where the frontends' identity is not an administrator.
func TestLeastPrivilege(t *testing.T) {
	t.Parallel()
	m := newDocumented(t, 2, "--set", "f1/imap.autocreate=true", "--set", `f1/imap.place_on=["be1.rig.test"]`,
		"--set", `f1/users.admins=["cyrus"]`, "--set", "f1/imap.placement=freespace-most")
	be1, be2 := m.Node("be1"), m.Node("be2")
	pop3 := func(user string) {
		converse(t, m.cluster.Addr("f1", "pop3"), "+OK", "USER "+user, "PASS "+m.Password(), "STAT")
	}
	privileges := func(want backendcheck.Privileges) {
		t.Helper()
		b := m.checkBackend(t, "f1")
		if b.Privileges != want || b.Problems > 0 {
			t.Errorf("want %s and no problem: %+v", want, b)
		}
		for _, r := range b.Results {
			if r.Status == backendcheck.Skipped {
				t.Errorf("not tested: %+v", r)
			}
		}
	}

	// The backend has no autocreate, so the leader creates the inbox.
	ok(t, m.login(t, "u1"), "SELECT INBOX")
	m.lives(t, "user.u1", be1)
	privileges(backendcheck.ProxyToAdmin)

	// An administrator works through a frontend, and backends move users between them.
	root := m.login(t, m.Admin())
	ok(t, root, "CREATE user.u2")
	ok(t, root, "SETQUOTA user.u2 (STORAGE 100)")
	ok(t, root, "XFER user.u2 %s", be2.Server)
	m.lives(t, "user.u2", be2)

	// From here on the frontends cannot act as any administrator, and the backend creates inboxes.
	runTool(t, be1, "cyr_deny", m.Admin())
	setOptions(t, be1, "autocreate_quota: 5000", "autocreate_inbox_folders: Drafts | Sent")
	restartBackend(t, be1)
	privileges(backendcheck.ProxyOnly)
	m.gone(t, "user.anyone")
	eventually(t, func() error { // the restart may have opened the circuit breaker
		c := m.login(t, "u1")
		defer c.Close()
		_, err := c.OK("SELECT INBOX")
		return err
	})
	ok(t, m.login(t, "u3"), "SELECT INBOX.Drafts")
	pop3("u4")
	for _, user := range []string{"u3", "u4"} {
		m.lives(t, "user."+user+".Sent", be1)
		if r := ok(t, m.login(t, user), "GETQUOTAROOT INBOX"); !contains(r.Lines, "STORAGE 0 5000") {
			t.Errorf("%s has no quota: %q", user, r.Lines)
		}
	}

	m.arrives(t, "u1", "hello")
	holds(t, be1, "u1", 1)
	pop3("u1")
	converse(t, m.cluster.Addr("f1", "sieve"), "OK", `AUTHENTICATE "PLAIN" "AHUxAGxhYnBhc3M="`, "LISTSCRIPTS") // u1, labpass
	ok(t, m.login(t, "u2"), "SETACL INBOX u1 lr")
	ok(t, m.login(t, "u1"), "SUBSCRIBE user.u2")

	// Free space is not reserved for administrators.
	if r := ok(t, signOn(t, be1, "murder"), `GETMETADATA "" /shared/vendor/cmu/cyrus-imapd/freespace/total`); !contains(r.Lines, ";") {
		t.Errorf("no free space: %q", r.Lines)
	}

	// A ghost is confirmed by the leader's lookup, the one that rollbacks use too.
	ok(t, m.login(t, "u1"), "CREATE INBOX.ghost")
	ok(t, signOn(t, be1, m.Admin()), "LOCALDELETE user.u1.ghost")
	eventually(t, func() error {
		c := m.login(t, "u1")
		defer c.Close()
		_, _ = c.Do("SELECT INBOX.ghost") // refused; the frontend reports it
		if rows := m.rows(t, m.nodes[0], ""); rows["user.u1.ghost"].Name != "" {
			return fmt.Errorf("the ghost is still in the map: %v", rows)
		}
		return nil
	})

	// The earlier setup keeps working, and is named.
	setOptions(t, be1, "admins: cyrus mover murder", "lmtp_admins:")
	restartBackend(t, be1)
	privileges(backendcheck.Admin)
}

func TestCheckCreatesNoInboxForAUser(t *testing.T) {
	t.Parallel()
	m := newDocumented(t, 2, "--set", `f1/users.admins=["u1"]`)
	be1, be2 := m.Node("be1"), m.Node("be2")
	setOptions(t, be1, "autocreate_quota: 5000")
	restartBackend(t, be1)
	ok(t, signOn(t, be2, m.Admin()), "CREATE user.u1")
	m.lives(t, "user.u1", be2)
	if b := m.checkBackend(t, "f1"); b.Privileges != backendcheck.ProxyOnly {
		t.Errorf("privileges: %+v", b)
	}
	if be1.logged("user.u1")+be1.logged("User u1") > 0 {
		t.Errorf("be1 tried to create a second inbox:\n%s", be1.tail(30))
	}
}
