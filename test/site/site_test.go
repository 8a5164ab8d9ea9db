package site

import (
	"fmt"
	"strings"
	"testing"

	"murder/cluster/admin"
	"murder/test/kit/imapline"
)

func TestSite(t *testing.T) {
	s := newSite(t)
	watched := s.addPrometheus()
	var printed string
	s.step("start", func() { printed = s.up() })
	if !strings.Contains(printed, "password "+s.passwords["jane"]) {
		t.Errorf("no account in:\n%s", printed)
	}
	s.step("open the console", func() { s.openConsole(printed) })
	s.step("start again, which changes nothing", func() {
		state := func() string {
			ids := strings.Fields(s.docker("ps", "-q", "-f", "label=com.docker.compose.project="+s.project))
			return s.docker(append([]string{"inspect", "-f", "{{.Name}} {{.Id}} {{.State.StartedAt}} {{json .NetworkSettings.Ports}}"}, ids...)...) + s.passwords["jane"]
		}
		before := state()
		s.up()
		if after := state(); after != before {
			t.Errorf("before:\n%s\nafter:\n%s", before, after)
		}
		if n := strings.Count(before, `"HostIp"`); n == 0 || n != strings.Count(before, `"HostIp":"127.0.0.1"`) {
			t.Errorf("want all ports on loopback:\n%s", before)
		}
	})
	s.step("mail from SMTP to IMAP, on two backends", func() {
		s.livesOn("jane", "be1")
		s.livesOn("ben", "be2")
		s.roundTrip("first")
		s.passwords["jane@example.org"] = s.passwords["jane"]
		s.awaitMail("f1", "jane@example.org", "first", "Hello.\r\n")
		if err := send(s.address("mta", "25"), "unknown", "", "nobody"); err == nil || !strings.Contains(err.Error(), "550") {
			t.Errorf("mail for an unknown user: %v", err)
		}
	})
	s.step("a lock stops a user who is sending", s.submitUntilLocked)
	s.step("the mail is backed up", s.backUpMail)
	s.step("new mail is pushed", s.pushMail)
	s.step("Sieve forwards, replies and rejects", s.sieveSendsMail)
	s.underLoad("switch be1 over to its replica, and back", false, func() {
		for _, swap := range [][2]string{{"be1", "be1r"}, {"be1r", "be1"}} {
			t.Log(s.must("ctl", "backend", "switch-over", swap[0], "--yes"))
			s.livesOn("jane", swap[1])
		}
	})
	s.step("destroy be1 with its volumes, and find every message", s.destroyBackend)
	large := strings.Repeat(strings.Repeat("0123456789", 7)+"\r\n", 31_000_000/72)
	s.step("a message of 31 MB", func() {
		s.check("", send(s.address("mta", "25"), "large", large, "jane"))
		s.awaitMail("f1", "jane", "large", large)
	})
	s.step("move jane to be2", func() {
		s.must("ctl", "move", "user", "jane", "--to", "be2", "--yes")
		s.livesOn("jane", "be2")
		s.awaitMail("f2", "jane", "large", large)
		s.roundTrip("moved")
	})
	s.helpDeskCases()
	s.step("the help desk logs in to the console", s.useHelpDeskRole)
	if watched {
		s.step("the dashboard's queries", s.queryDashboard)
	}
	s.step("kill the leader", func() {
		leader := s.container(s.awaitVoters(3))
		s.docker("kill", leader)
		addr := s.address("f1", "993")
		s.await(func() error {
			return s.imap(addr, "ben", func(c *imapline.Conn) error {
				if _, err := c.OK("STATUS INBOX.failover (MESSAGES)"); err == nil {
					return nil
				}
				_, err := c.OK("CREATE INBOX.failover")
				return err
			})
		})
		s.roundTrip("failover")
		s.docker("start", leader)
		s.awaitVoters(3)
	})
	s.underLoad("the leader hangs, and the agents hide that from Cyrus", false, func() {
		leader := s.container(s.awaitVoters(3))
		s.docker("pause", leader)
		defer s.docker("unpause", leader)
		s.check("", s.imap(s.address("f1", "993"), "ben", func(c *imapline.Conn) error {
			_, err := c.OK("CREATE INBOX.hung")
			return err
		}))
		s.roundTrip("hung")
	})
	s.step("all copies of the map are equal, and doctor finds nothing", func() {
		s.awaitCtl("cluster", "verify")
		s.awaitCtl("doctor")
	})
}

// livesOn waits until everything works for a user on that backend.
func (s *site) livesOn(user, backend string) {
	s.t.Helper()
	s.await(func() error {
		status, err := ctlJSON[admin.UserStatus](s, "user", "status", user+"@example.org")
		if err == nil && status.Backend != backend {
			return fmt.Errorf("want %s: %+v", backend, status)
		}
		return err
	})
}
