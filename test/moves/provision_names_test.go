//go:build cyrus

package moves

import (
	"regexp"
	"strings"
	"testing"

	"murder/test/cyrus"
	"murder/test/kit/harness"
)

// printed returns the arguments of the command with a prefix that a refusal has at the end of a line or clause.
func (s provisionSite) printed(t *testing.T, line, prefix string) string {
	t.Helper()
	_, err := s.Murderctl(t.Context(), s.at, strings.Fields(line)...)
	if err == nil {
		t.Fatalf("%s has succeeded", line)
	}
	command := regexp.MustCompile(`murderctl (` + prefix + `[^;\n]*)`).FindStringSubmatch(err.Error())
	if command == nil {
		t.Fatalf("no %s in %v", prefix, err)
	}
	return command[1]
}

func TestNamesWithTwoReadings(t *testing.T) {
	t.Parallel()
	h, o := provisionOptions(true, `f1/imap.place_on=["be1.rig.test"]`)
	s := provisionSite{startPairSite(t, h, o), true}

	t.Run("addresses", func(t *testing.T) {
		s.ctl(t, "mailbox", "create", "--yes", "--file", listFile(t, "email\nk@a.test\nuser.k@a.test\nuser.k.doe@a.test\n"))
		s.deliver(t, "user.k.doe@a.test", "hello", 250)
		s.keepsMap(t, func() {
			for _, line := range []string{"delete X --yes", "quota X 1G", "quota X", "rename X j@a.test --yes", "show X", "history X",
				"rename user/user.k.doe@a.test X --yes", "create X", "create --yes --file " + listFile(t, "user.k@a.test")} {
				s.wantRefusal(t, "mailbox "+strings.Replace(line, " X", " user.k@a.test", 1), "user/k@a.test for", "user/user.k@a.test for")
			}
		})

		s.wantOutput(t, "mailbox delete user/user.k@a.test --yes", "a.test!user.user^k be1")
		s.wantOutput(t, "mailbox delete user/k@a.test --yes", "a.test!user.k be1")
		s.wantRefusal(t, "mailbox undelete user.k@a.test --yes", "is ambiguous")
		s.wantOutput(t, "mailbox undelete user/user.k@a.test --yes", "a.test!user.user^k be1")
	})

	t.Run("printed commands", func(t *testing.T) {
		s.wantOutput(t, "mailbox create user/user.m m /m --quota 1M", "user.user^m be1", "user.m be1")
		s.wantOutput(t, "mailbox show user.m", "user.m active")
		s.ctl(t, "move", "user", "m", "--to", "be2", "--yes", "--detach", "--window", laterWindow())
		s.ctl(t, "move", "mailbox", "m", "--to", "be2", "--yes", "--detach", "--window", laterWindow())
		s.wantRefusal(t, "move show m", "/m for the shared mailbox")
		s.wantOutput(t, "move show /m", "2.1")

		s.ctl(t, "mailbox", "create", "user/user.n", "n", "/n")
		s.ctl(t, "mailbox", "delete", "user/user.n", "--yes")
		s.ctl(t, "mailbox", "delete", "user/n", "--yes")
		undo := s.printed(t, "mailbox delete /n", "mailbox undelete")
		s.ctl(t, "mailbox", "delete", "/n", "--yes")
		s.wantOutput(t, undo+" --yes", "DELETED n be1")
		s.wantStatus(t, "n", "mailbox undelete user/n")
		s.wantOutput(t, s.printed(t, "mailbox create n", "mailbox undelete")+" --yes", "user.n be1")
	})

	t.Run("parents", func(t *testing.T) {
		s.wantOutput(t, "mailbox create --shared team/leads/east@a.test --quota 1M",
			"a.test!team be1.rig.test 0 KiB none", "a.test!team.leads be1", "a.test!team.leads.east be1.rig.test 0 KiB 1 MiB")
		s.ctl(t, "mailbox", "rename", "team/leads@a.test", "crew/leads@a.test", "--yes")
		if listed := s.ctl(t, "mailbox", "list", "--consistent", "-o", "plain"); regexp.MustCompile(`(?m)^(team|crew)`).MatchString(listed) {
			t.Errorf("a parent is in the default domain:\n%s", listed)
		}
	})
}

func TestNoUnreachableInbox(t *testing.T) {
	t.Parallel()
	h := harness.Options{Coordinators: 1, Frontends: 1,
		Args: []string{"--set", "lmtp.postuser=shared", "--set", "namespace.username_tolower=false"}}
	s := provisionSite{pairSite: startPairSite(t, h, cyrus.Options{NoPush: true})}
	s.ctl(t, "mailbox", "create", "u1")

	s.keepsMap(t, func() {
		for _, line := range []string{"create u2@example.org", "create user.u2@example^org", "rename u1 u2@example.org --yes",
			"create --yes --file " + listFile(t, "email\nu2@example.org")} {
			s.wantRefusal(t, "mailbox "+line, "without namespace.virtdomains", "write u2")
		}
		s.wantRefusal(t, "mailbox create shared", "lmtp.postuser")
		s.wantRefusal(t, "mailbox create U2", "lmtp.downcase_rcpt", "write u2")
	})
	s.wantStatus(t, "u2@example.org", "murderctl mailbox create user.u2 ")
	s.ctl(t, "mailbox", "create", "user.u2")
	s.deliver(t, "u2@example.org", "hello", 250)
}
