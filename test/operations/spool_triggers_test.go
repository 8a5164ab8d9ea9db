//go:build cyrus

package operations

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"murder/test/cyrus"
)

// be2 has no replica and gets no mail, and the routine probes are too rare to meet the limit each time.
func TestIMAPErrorsRevealSpoolFaults(t *testing.T) {
	t.Parallel()
	text := "Subject: draft\r\n\r\n" + strings.Repeat("some text\r\n", 200)
	save := fmt.Sprintf("APPEND INBOX {%d+}\r\n%s", len(text), text)

	withPair(t, "separate", func(s *site) {
		n := s.server("be2")
		s.mustCreate("user.dan " + n.Server + "!default")
		for _, c := range []struct {
			state   cyrus.SpoolState
			command string
		}{
			{cyrus.SpoolFull, save}, {cyrus.SpoolReadOnly, save}, {cyrus.SpoolGone, save},
			{cyrus.SpoolReadOnly, "SELECT INBOX"}, {cyrus.SpoolGone, "SELECT INBOX"},
		} {
			s.inject(step{"spool", n.Name, string(c.state)})
			s.with(s.frontend("imap"), s.address("dan"), func(client session) {
				if client.change(c.command) {
					t.Errorf("%s: %.6s has succeeded", c.state, c.command)
				}
			})
			s.awaitFailing(t, n, 10*time.Second, "Cyrus: ", spoolRepairs[c.state])
			s.repairHosts()
			s.awaitFailing(t, n, stepLimit)
		}
	})
}

func TestIdleSiteReportsReadOnlySpools(t *testing.T) {
	t.Parallel()
	withPair(t, "separate", func(s *site) {
		s.inject(step{"spool", "be2", "read-only"})
		s.inject(step{"spool", "be3", "read-only"})
		for _, name := range []string{"be2", "be3"} {
			s.awaitFailing(t, s.server(name), time.Minute, "System I/O error", spoolRepairs[cyrus.SpoolReadOnly])
		}
	})
}

// No mail arrives, so only a user's SELECT can reveal the fault before the routine login does.
func TestLateSelectRevealsHungStorage(t *testing.T) {
	t.Parallel()
	withPair(t, "separate", func(s *site) {
		n := s.server("be2")
		user, err := s.login(s.frontend("imap"), s.address("cat"))
		must(err)
		defer user.Close()

		release := n.hangStorage()
		_, err = user.Send("SELECT INBOX")
		must(err)
		s.awaitFailing(t, n, criticalLimit, "hang")

		release()
		s.awaitFailing(t, n, stepLimit)
	})
}

func TestDoctorNamesCorruptInbox(t *testing.T) {
	t.Parallel()
	withPair(t, "separate", func(s *site) {
		n := s.server("be2")
		s.mustCreate("user.dan " + n.Server + "!default")
		dir, err := n.machine.(realMachine).Exec("mbpath", "-m", "-u", "cat")
		must(err)
		index := filepath.Join(strings.TrimSpace(dir), "cyrus.index")
		intact, err := os.ReadFile(index)
		must(err)

		must(os.Truncate(index, 40))
		if s.deliver(s.people["cat"], stepLimit) {
			t.Error("mail was accepted for a corrupt inbox")
		}
		if f := s.expectFinding("inbox"); f.Subject != "cat" || f.Verdict != "corrupt" {
			t.Errorf("doctor says %+v", f)
		}
		s.awaitFailing(t, n, stepLimit)

		must(os.WriteFile(index, intact, 0o600))
		s.deliverAtLast(s.people["cat"])
	})
}
