//go:build cyrus

package cyrus

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"murder/cluster/admin"
	"murder/test/kit/imapline"
)

// userStatus waits until a node gives these verdicts, each "yes" or "VERDICT/CAUSE", on the four checks.
func (m *murder) userStatus(t *testing.T, node, name string, want ...string) (s admin.UserStatus) {
	t.Helper()
	client, err := m.cluster.Admin(node)
	if err != nil {
		t.Fatal(err)
	}
	eventually(t, func() error {
		if s, err = admin.GetUserStatus.With("user", name).Do(t.Context(), client); err != nil {
			return err
		}
		var got []string
		for _, c := range s.Checks {
			got = append(got, strings.TrimSuffix(c.Verdict+"/"+c.Cause, "/"))
		}
		if !slices.Equal(got, want) {
			return fmt.Errorf("%s at %s: got %q, want %q: %+v", name, node, got, want, s.Checks)
		}
		return nil
	})
	t.Log(s.Summary)
	return s
}

func TestUserStatus(t *testing.T) {
	t.Parallel()
	users := filepath.Join(t.TempDir(), "users")
	accounts := "cyrus:{PLAIN}labpass\nu1:{PLAIN}labpass\nu2:{PLAIN}labpass\nu3:{PLAIN}labpass\nu4:{PLAIN}labpass\nnew:{PLAIN}labpass\n"
	if err := os.WriteFile(users, []byte(accounts), 0o600); err != nil {
		t.Fatal(err)
	}
	m := newDocumented(t, 2, "--frontends", "2", "--set", "users.file="+users, "--set", "users.pause=0s")
	m.down = true
	be1, be2 := m.Node("be1"), m.Node("be2")
	root := signOn(t, be1, m.Admin())
	for _, name := range []string{"user.u1", "user.u1.Sent", "user.u3", "user.u4"} {
		ok(t, root, "CREATE %s", name)
	}
	ok(t, signOn(t, be2, m.Admin()), "CREATE user.u2")
	all := func(verdict string) []string { return slices.Repeat([]string{verdict}, 4) }

	// Records come from both frontends, whichever node is asked.
	for range 5 {
		if _, err := imapline.Login(m.cluster.Addr("f2", "imap"), "U1", "not-my-password"); err == nil {
			t.Fatal("a wrong password was accepted")
		}
	}
	user := m.login(t, "u1")
	m.arrives(t, "u1+Sent", "private-subject")
	for _, node := range []string{"c1", "f2"} {
		var s admin.UserStatus
		eventually(t, func() error { // a delivery is recorded after its reply
			if s = m.userStatus(t, node, "u1@example.org", all("yes")...); len(s.Deliveries) != 1 || len(s.Frontends) != 2 {
				return fmt.Errorf("records: %+v", s)
			}
			return nil
		})
		failures := slices.DeleteFunc(slices.Clone(s.Logins), func(l admin.Login) bool { return l.Reason != "wrong password" || l.Node != "f2" })
		if len(s.Logins) != 6 || !s.Logins[0].OK || len(failures) != 5 {
			t.Errorf("want one login after five failures: %+v", s.Logins)
		}
		if d := s.Deliveries[0]; s.User != "u1" || s.Count != 2 || s.Backend != be1.Server || d.Result != "delivered" || d.Backend != be1.Server || d.Size == 0 {
			t.Errorf("got %+v", s)
		}
	}
	out, err := m.cluster.Murderctl(t.Context(), "f1", "user", "status", "u1", "-o", "wide")
	if text := string(out); err != nil || !strings.Contains(text, "user.u1.Sent") || strings.Count(text, "failed: wrong password") != 5 ||
		strings.Contains(text, "not-my-password") || strings.Contains(text, "private-subject") {
		t.Errorf("%v\n%s", err, out)
	}

	// The suggested command ends the excess.
	if err := user.Append("INBOX", "Subject: large\r\n\r\n"+strings.Repeat("a line of text\r\n", 500)); err != nil {
		t.Fatal(err)
	}
	ok(t, root, "SETQUOTA user.u1 (STORAGE 2)")
	m.waits(t, "u1")
	mail := m.userStatus(t, "c1", "u1", "yes", "not yet/over_quota", "yes", "yes").Checks[1]
	raise, found := strings.CutPrefix(mail.Command, "murderctl ")
	if !found || !strings.Contains(mail.Reason, "452 4.2.2 Over quota") || !strings.Contains(mail.Reason, " of 2 KiB") {
		t.Fatalf("got %+v", mail)
	}
	if _, err := m.cluster.Murderctl(t.Context(), "c1", "user", "status", "u1"); err == nil {
		t.Error("exit code 0 although a check fails")
	}
	if _, err := m.cluster.Murderctl(t.Context(), "c1", strings.Fields(raise)...); err != nil {
		t.Fatal(err)
	}
	m.userStatus(t, "c1", "u1", all("yes")...)

	m.userStatus(t, "c1", "nobody", "no/unknown_user", "no/no_mailbox", "no/unknown_user", "no/unknown_user")
	m.userStatus(t, "c1", "new", all("no/no_mailbox")...)

	editFile(t, users, func(text string) string { return strings.Replace(text, "u3:{PLAIN}labpass", "u3:*LK*", 1) })
	m.userStatus(t, "c1", "u3", "no/locked", "yes", "no/locked", "no/locked")
	runTool(t, be1, "cyr_deny", "u4")
	m.userStatus(t, "c1", "u4", "no/locked", "not yet/locked", "no/locked", "no/locked")

	runTool(t, be1, "cyr_deny", "-a", "u4")
	ok(t, root, "LOCALDELETE user.u4")
	m.userStatus(t, "c1", "u4", all("not yet/missing_mailbox")...)

	if err := be2.Stop(); err != nil {
		t.Fatal(err)
	}
	m.userStatus(t, "f1", "u2", all("not yet/backend_down")...)
	if _, err := m.session(t, m.nodes[0]).Do("DEACTIVATE", "user.u2", be2.Server+"!default"); err != nil {
		t.Fatal(err)
	}
	m.userStatus(t, "f1", "u2", all("not yet/moving")...)

	for _, id := range []string{"c1", "c2"} {
		if err := m.cluster.Kill(id); err != nil {
			t.Fatal(err)
		}
	}
	if s := m.userStatus(t, "f1", "u1", "yes", "yes", "yes", "not yet/no_majority"); s.Only != "f1" {
		t.Errorf("without a leader a frontend knows only its own records: %+v", s)
	}
}

// With autocreate, Cyrus creates an inbox for any name that a login or a RCPT mentions.
func TestChecksCreateNoInbox(t *testing.T) {
	t.Parallel()
	m := newDocumented(t, 1, "--set", "reconcile.every=0s", "--set", "f1/users.admins=[]")
	m.down = true // the map and the backend differ at the end
	be1 := m.Node("be1")
	setOptions(t, be1, "admins: mover", "autocreate_quota: 0", "autocreate_post: yes")
	restartBackend(t, be1)
	m.checkBackend(t, "f1")
	runTool(t, be1, "cyr_deny", "-a", "mover")
	root := signOn(t, be1, "mover")
	ok(t, root, "CREATE user.u1")
	ok(t, root, "LOCALDELETE user.u1")

	// The backend responds too late for the lookup of the inbox, but in time for the tests that follow.
	if err := be1.Pause(); err != nil {
		t.Fatal(err)
	}
	time.AfterFunc(3*time.Second, func() { _ = be1.Resume() })               // a failure shows below
	out, _ := m.cluster.Murderctl(t.Context(), "c1", "user", "status", "u1") // it exits with 1
	t.Logf("%s", out)
	if names, err := root.List("user.*"); err != nil || len(names) > 0 {
		t.Errorf("the backend has %q (%v), want no inbox", names, err)
	}
}
