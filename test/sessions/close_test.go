//go:build cyrus

package sessions

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"murder/cluster/admin"
	"murder/test/kit/dialogue"
	"murder/test/kit/imapline"
)

// Case 11: a session whose view might be wrong is closed, and is told nothing about messages.
func (s *site) testClosed(t *testing.T) {
	at := func(command, bye, reason string) func(*testing.T, *folder, *client) {
		return func(t *testing.T, f *folder, c *client) {
			before := s.count(t, "f1", "closed", reason)
			c.send(strings.Replace(command, "FOLDER", f.name(), 1))
			if c.wantClosed(bye); s.count(t, "f1", "closed", reason) != before+1 {
				t.Errorf("not counted as %s", reason)
			}
		}
	}
	closed := func(_ *testing.T, _ *folder, c *client) { c.wantClosed("[UNAVAILABLE]") }
	as := func(user string) func(*testing.T, *folder) *client {
		return func(t *testing.T, f *folder) *client { return s.login(t, user).open("SELECT", f.shared()) }
	}
	do := func(commands ...string) func(*folder, testing.TB) {
		return func(f *folder, t testing.TB) {
			for _, command := range commands {
				s.change(t, strings.ReplaceAll(command, "FOLDER", f.name()))
			}
		}
	}
	list := []scenario{
		{name: "an old message was expunged", messages: 260, during: func(f *folder, t testing.TB) { f.expunge(t, "4"); f.add(t, 1) },
			after: at("NOOP", "[UNAVAILABLE]", "old_expunge")},
		{name: "renamed", during: do("RENAME FOLDER FOLDER-new"), after: at("NOOP", "[UNAVAILABLE]", "mailbox")},
		{name: "deleted", during: do("DELETE FOLDER"), after: at("NOOP", "[UNAVAILABLE]", "mailbox")},
		{name: "created again", during: do("DELETE FOLDER", "CREATE FOLDER"), after: at("NOOP", "[UNAVAILABLE]", "mailbox")},
		{name: "no longer readable", before: as("reader"), during: do("SETACL FOLDER anyone l"), after: at("NOOP", "[UNAVAILABLE]", "mailbox")},
		{name: "now read-only", before: as("reader"), during: do("SETACL FOLDER anyone lr"), after: at("NOOP", "[UNAVAILABLE]", "mailbox")},
		{name: "account removed", before: as("removed"), during: func(_ *folder, t testing.TB) { s.removeAccount(t, "removed") },
			after: func(_ *testing.T, _ *folder, c *client) { c.seen = nil; c.wantClosed("[UNAVAILABLE] the credential") }},
		{name: "account locked", before: as("locked"), during: func(_ *folder, t testing.TB) { s.ctl(t, "c1", "user", "lock", "locked", "--reason", "test") },
			after: func(_ *testing.T, _ *folder, c *client) { c.send("NOOP"); c.wantClosed("") }},
		{name: "cyr_deny", before: as("denied"), during: func(_ *folder, t testing.TB) {
			_, err := s.nodes[s.at].Exec("cyr_deny", "-m", "Go away", "denied")
			check(t, err)
		}, after: at("NOOP", "[ALERT] Go away", "account")},
		{name: "saved search", before: func(t *testing.T, f *folder) *client {
			c := s.selects(t, f)
			s.awaitSnapshots(t, f)
			if !strings.Contains(c.ok("CAPABILITY"), " SEARCHRES") { // Cyrus 3.6
				return nil
			}
			c.ok("UID SEARCH RETURN (SAVE) UID 2:3")
			c.seen = nil
			return c
		}, during: nothing, after: closed},
		{name: "kicked", during: func(f *folder, t testing.TB) {
			var list admin.SessionList
			check(t, s.MurderctlJSON(t.Context(), "f1", &list, "session", "list"))
			for _, session := range list.Sessions {
				if session.Mailbox == f.name() && session.Detached {
					s.ctl(t, "f1", "session", "kick", session.ID)
				}
			}
		}, after: func(_ *testing.T, _ *folder, c *client) { c.seen = nil; c.wantClosed("[UNAVAILABLE]") }},
		{name: "OBJECTID is missing", during: nothing, after: func(t *testing.T, f *folder, c *client) {
			s.cut(t) // and with them the cached connections
			for _, r := range s.relays {
				r.Rewrite(func(text string) string { return strings.Replace(text, " OBJECTID", "", 1) })
			}
			defer s.cut(t)
			at("NOOP", "[UNAVAILABLE]", "unsupported")(t, f, c)
		}},
	}
	for _, command := range []string{"FETCH 3 (UID)", "SEARCH ALL", "SORT (DATE) UTF-8 ALL", "THREAD REFERENCES UTF-8 ALL", "COPY 3 FOLDER",
		"MOVE 3 INBOX", "REPLACE 3 FOLDER {1}", "UID SEARCH 3:4", "UID SORT (DATE) UTF-8 OR SEEN 3", "UID SEARCH SUBJECT {1}"} {
		list = append([]scenario{{name: command, after: at(command, "[UNAVAILABLE]", "sequence_numbers")}}, list...)
	}
	s.play(t, s.cut, list)
}

func (s *site) removeAccount(t testing.TB, user string) {
	file := filepath.Join(s.Dir, "users")
	text, err := os.ReadFile(file)
	check(t, err)
	check(t, os.WriteFile(file, regexp.MustCompile(`(?m)^`+user+`:.*\n`).ReplaceAll(text, nil), 0o600))
	until(t, "the removal", func() bool {
		c, err := imapline.Login(s.Addr("f1", "imap"), user, "labpass")
		if err == nil {
			check(t, c.Close())
		}
		return err != nil
	})
}

// A COPY whose response is lost runs once, and a session is closed if it has been told of a message that its snapshot lacks.
func (s *site) testLostResponse(t *testing.T) {
	f, target := s.folder(t, 5), s.folder(t, 0)
	copier, stale := s.selects(t, f), s.selects(t, f)
	s.awaitSnapshots(t, f)
	s.watch(t, func(l dialogue.Line) dialogue.Fate {
		switch {
		case strings.Contains(l.Text, "[COPYUID"), strings.HasSuffix(l.Text, ":* (UID EMAILID)"):
			return dialogue.CutBefore
		}
		return dialogue.Pass
	})
	copier.send("UID COPY 1 " + target.name())
	copier.wantClosed("[UNAVAILABLE]")
	if got := target.truth(t); len(got) != 1 {
		t.Errorf("the copies are %v", got)
	}
	f.add(t, 1)
	stale.ok("NOOP")
	stale.seen = nil
	stale.wantClosed("[UNAVAILABLE]")
}

func (s *site) testLosses(t *testing.T) {
	f := s.folder(t, 5)
	c := s.selects(t, f)
	for range 2 {
		s.awaitSnapshots(t, f)
		s.cut(t)
		s.awaitDetached(t, f)
		verified(t, f, c)
	}
	s.cut(t)
	c.seen = nil
	c.wantClosed("[UNAVAILABLE]")
}

// awaitDetached waits until the frontend has noticed that a quiet session has lost its connection. A command before that
// would be outstanding when it does.
func (s *site) awaitDetached(t testing.TB, folders ...*folder) {
	t.Helper()
	conn, err := s.Admin("f1")
	check(t, err)
	defer conn.Close()
	until(t, "the detachment", func() bool {
		list, err := admin.ListSessions.Do(t.Context(), conn)
		check(t, err)
		for _, session := range list.Sessions {
			for _, f := range folders {
				if strings.Contains(session.Mailbox, f.base) && !session.Detached && session.Command != "IDLE" {
					return false
				}
			}
		}
		return true
	})
}

// A backend returns from a disk image that lacks a message or an expunge, and then catches up in all counters.
func (s *site) testOlderDisk(t *testing.T) {
	behind, reused, revived := s.folder(t, 5), s.folder(t, 5), s.folder(t, 5)
	node, image := s.nodes[s.at], t.TempDir()
	dir := filepath.Join(s.rig.Dir, node.Name)
	copyDisk := func(from, to string) {
		node.Kill()
		script := fmt.Sprintf("rm -rf %[2]s/conf %[2]s/spool && cp -a %[1]s/conf %[1]s/spool %[2]s", from, to)
		if out, err := exec.Command("sh", "-ec", script).CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		s.start(t)
	}
	copyDisk(dir, image)
	behind.add(t, 1)
	reused.add(t, 1)
	revived.expunge(t, "5")
	clients := []*client{s.selects(t, behind), s.selects(t, reused), s.selects(t, revived)}
	s.awaitSnapshots(t, behind, reused, revived)
	copyDisk(image, dir)
	reused.add(t, 1)
	for range 10 {
		reused.change(t, `STORE 1 +FLAGS (\Seen)`, `STORE 1 -FLAGS (\Seen)`)
		revived.change(t, `STORE 1 +FLAGS (\Seen)`, `STORE 1 -FLAGS (\Seen)`)
	}
	for _, c := range clients {
		c.send("NOOP")
		c.wantClosed("[UNAVAILABLE]")
	}
	if n := s.count(t, "f1", "closed", "older_state"); n != 3 {
		t.Errorf("%v sessions were closed for an older state", n)
	}
}
