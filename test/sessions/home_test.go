//go:build cyrus

package sessions

import (
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"murder/cluster/admin"
	"murder/test/kit/imapline"
)

var useRequests = []string{`LIST "" "*" RETURN (SPECIAL-USE)`, `LIST (SPECIAL-USE) "" "*"`, `XLIST "" "*"`, `GETMETADATA "*" /private/specialuse`}

func TestSpecialUses(t *testing.T) {
	t.Parallel()
	s := startSite(t, "")
	for _, n := range s.nodes {
		check(t, n.Configure(`specialuse_extra: \Templates`))
		check(t, n.Restart())
	}
	check(t, s.AwaitBackends(t.Context()))
	s.change(t, `CREATE INBOX.Papierkorb (USE (\Trash))`, "CREATE INBOX.Vorlagen")

	c := s.login(t, owner).open("SELECT", "INBOX")
	want(t, c.ok("%s", useRequests[0]), `\Trash`, `no \Templates`)
	s.change(t, `SETMETADATA INBOX.Vorlagen (/private/specialuse "\\Templates")`)
	for _, command := range useRequests {
		want(t, c.ok("%s", command), `\Trash`, `\Templates`)
	}

	t.Run("move", s.testUsesDuringMoves)

	check(t, s.nodes[s.at].Stop())
	for _, command := range useRequests {
		want(t, s.login(t, owner).do("%s", command), "NO [UNAVAILABLE]")
	}
}

func (s *site) testUsesDuringMoves(t *testing.T) {
	var listers sync.WaitGroup
	var moved atomic.Bool
	defer listers.Wait()
	defer moved.Store(true)

	for _, command := range append([]string{`LIST "" "*"`}, useRequests...) {
		c, err := imapline.Login(s.Addr("f1", "imap"), owner, "labpass")
		check(t, err)
		c.Patience = patience
		listers.Go(func() {
			defer c.Close()
			for !moved.Load() {
				r, err := c.OK("%s", command)
				if got := strings.Join(r.Lines, "\n"); err != nil || !strings.Contains(got, `\Trash`) || !strings.Contains(got, `\Templates`) {
					t.Errorf("%s: %v\n%s", command, err, got)
					return
				}
			}
		})
	}
	s.move(t)
	s.move(t)
}

func TestCommandsWaitForRestart(t *testing.T) {
	t.Parallel()
	s := startSite(t, "")
	f, sent := s.folder(t, 1), s.folder(t, 0)
	store := "APPEND " + sent.name() + " {17+}\r\nSubject: x\r\n\r\nx\r\n"
	commands := []string{store, "SELECT INBOX", "STATUS INBOX (MESSAGES)", "CREATE INBOX.new", "DELETE " + s.folder(t, 0).name(),
		"RENAME " + s.folder(t, 0).name() + " INBOX.renamed", "SUBSCRIBE INBOX", `LSUB "" *`, useRequests[0], "GETQUOTAROOT INBOX",
		`LIST "" INBOX RETURN (STATUS (MESSAGES))`, "SETACL INBOX reader l", `SETMETADATA INBOX (/private/comment "x")`,
		"GETMETADATA INBOX /private/comment", "ESEARCH IN (mailboxes INBOX) ALL"}
	var clients []*client
	for range commands {
		clients = append(clients, s.selects(t, f))
	}
	unselected, impatient := s.login(t, owner), dial(t, s.Addr("f2", "imap"), owner, false)
	unselected.ok("STATUS INBOX (MESSAGES)")
	impatient.ok("STATUS INBOX (MESSAGES)")
	clients, commands = append(clients, unselected), append(commands, store)

	s.awaitSnapshots(t, f)
	check(t, s.nodes[s.at].Stop())
	s.awaitDetached(t, f)
	s.cut(t) // the relay may not have closed the connections without a mailbox yet
	want(t, s.login(t, owner).do("%s", store), "NO [UNAVAILABLE]")
	impatient.send(store)
	impatient.wantClosed("[UNAVAILABLE]") // imap.resume_for

	// A command waits for 30 s at most, so nothing but the restart may take time from here on.
	began := time.Now()
	for i, c := range clients {
		c.send(commands[i])
	}
	s.awaitCommands(t, len(clients))
	s.start(t)
	t.Logf("Cyrus greets after %v", time.Since(began))
	for i, c := range clients {
		if got := c.result(); !strings.HasPrefix(got, "OK") || strings.Contains(strings.Join(c.seen, "\n"), "UNAVAILABLE") {
			t.Errorf("%s: %s within %v, after %q", commands[i], got, time.Since(began), c.seen)
		}
	}
	if got := sent.truth(t); len(got) != 2 {
		t.Errorf("stored %v, want two messages", got)
	}
}

// awaitCommands waits until so many sessions of f1 are executing a command at once.
func (s *site) awaitCommands(t *testing.T, count int) {
	t.Helper()
	conn, err := s.Admin("f1")
	check(t, err)
	defer conn.Close()

	until(t, "all commands wait", func() bool {
		list, err := admin.ListSessions.Do(t.Context(), conn)
		check(t, err)

		waiting := 0
		for _, session := range list.Sessions {
			if session.Command != "" {
				waiting++
			}
		}
		return waiting == count
	})
}
