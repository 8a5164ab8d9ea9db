//go:build cyrus

package moves

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"murder/test/cyrus"
	"murder/test/kit/mailuser"
)

// Upgraded sites keep the storage layout of Cyrus 3.4, in which a rename copies files.
func TestProvisioningInTheOldLayout(t *testing.T) {
	t.Parallel()
	h, o := provisionOptions(true, `f1/imap.place_on=["be1.rig.test"]`)
	o.Conf[""] = append(o.Conf[""], "mailbox_legacy_dirs: yes", "conversations: yes")
	s := provisionSite{startPairSite(t, h, o), true}

	t.Run("partial rename", s.testPartialRename)
	t.Run("levels and scripts", s.testLevelsAndScripts)
	t.Run("conversations", s.testUndoWithConversations)
}

func (s provisionSite) testPartialRename(t *testing.T) {
	s.ctl(t, "mailbox", "create", "jane", "stranger", "--quota", "1G")
	s.as(t, s.be1, "jane", "CREATE A", "CREATE B", "CREATE C", "APPEND C {16+}\r\nSubject: a\r\n\r\n\r\n")
	s.wantRefusal(t, "mailbox rename jane cyrus --yes", "must not have an inbox")

	// A file is in the place of the new directory of B.
	spool, err := s.be1.Exec("mbpath", "user/jane")
	noError(t, err)
	obstacle := filepath.Join(strings.TrimSpace(spool)+"^doe", "B")
	noError(t, os.Mkdir(filepath.Dir(obstacle), 0o700))
	noError(t, os.Chmod(filepath.Dir(obstacle), 0o777))
	noError(t, os.WriteFile(obstacle, nil, 0o600))
	s.wantRefusal(t, "mailbox rename jane jane.doe --yes", "stopped halfway", "unchanged so far: user.jane.B, user.jane.C")
	for _, line := range []string{"create jane", "rename stranger jane --yes"} {
		s.wantRefusal(t, "mailbox "+line+" --reuse-name", "may hold mail that is still needed")
	}

	noError(t, os.RemoveAll(obstacle))
	noError(t, s.be1.Restart())
	s.wantOutput(t, "mailbox rename jane.doe jane --yes")
	s.wantOutput(t, "mailbox rename jane jane.doe --yes", "be1.rig.test 4")
	s.wantOutput(t, "mailbox quota jane.doe", "1 GiB")
	s.wantCopies(t, s.be1, "jane.doe", "C", 1, "a")
}

// On Cyrus 3.2, "Level" is no mailbox, and scripts do not follow a user into a new domain.
func (s provisionSite) testLevelsAndScripts(t *testing.T) {
	s.ctl(t, "mailbox", "create", "boss")
	s.as(t, s.be1, "boss", "CREATE Level/Folder")
	_, err := mailuser.User{Name: "boss"}.Sieve(s.be1.Addr(cyrus.SievePort),
		`PUTSCRIPT "mine" "require \"fileinto\"; fileinto \"Level/Folder\";"`, `SETACTIVE "mine"`)
	noError(t, err)
	records := func() int { return strings.Count(s.ctl(t, "mailbox", "list", "--consistent", "-o", "plain"), ".Level") }
	before := records()

	s.ctl(t, "mailbox", "rename", "boss", "ann@other.test", "--yes")
	if after := records(); after != before {
		t.Errorf("%d records have become %d", before, after)
	}
	s.deliver(t, "ann@other.test", "filed", 250)
	s.wantMail(t, "ann@other.test", "Level/Folder", "filed")

	s.asAdmin(t, "RENAME user/ann@other.test user/boss")
	s.wantOutput(t, "mailbox delete boss --yes")
	s.ctl(t, "user", "lock", "boss", "--force", "--reason", "has left")
	s.wantOutput(t, "mailbox create boss --reuse-name -o json", "The name boss is locked")
}

func (s provisionSite) testUndoWithConversations(t *testing.T) {
	s.wantOutput(t, "mailbox delete jane.doe --yes")
	if _, err := s.Murderctl(t.Context(), s.at, "mailbox", "undelete", "jane.doe", "--yes"); err != nil { // 3.12 can do it
		wantPhrases(t, "undelete", err.Error(), []string{"keeps the copy", "needs conversations: off"})
		noError(t, s.be1.Configure("conversations: no"))
		noError(t, s.be1.Restart())
		s.wantOutput(t, "mailbox undelete jane.doe --yes")
	}
	s.wantCopies(t, s.be1, "jane.doe", "C", 1, "a")
}
