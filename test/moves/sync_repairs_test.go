//go:build cyrus

package moves

import (
	"strconv"
	"testing"

	"murder/test/cyrus"
)

// No sync log has these changes of an operator. Each case leaves the pair protected, and looks for its own event.
func TestSyncAfterUnloggedRepairs(t *testing.T) {
	t.Parallel()
	s := startModeSite(t, 1, "require")
	_ = t.Run("a mailbox enters the map", s.testRestoredRecord) && t.Run("delete-copy on the replica", s.testDeletedCopy) &&
		t.Run("new address of the replica", s.testNewAddress)
}

func (s modeSite) testDeletedCopy(t *testing.T) {
	s.wantProtected(t, "before")

	s.ctl(t, "mailbox", "delete-copy", "user.kim", "--at", s.be2.Server, "--yes")
	s.wantEvent(t, "is not protected: an operator has deleted user.kim on its replica")
	s.awaitSync(t, s.be1, "protected")
	s.wantCopies(t, s.be2, "kim", "INBOX", 1, "before")
}

func (s modeSite) testRestoredRecord(t *testing.T) {
	s.as(t, s.be1, "cyrus", "CREATE team", "SETACL team anyone lrp", "SETACL team cyrus lrx")
	s.resend(t, "+team", "old")
	s.ctl(t, "mailbox", "remove-record", "team", "--yes")
	s.as(t, s.be2, "cyrus", "LOCALDELETE team")

	s.ctl(t, "mailbox", "restore-record", "team", "--yes")
	s.wantEvent(t, "is not protected: its replica is behind in 1 mailbox")
	s.awaitSync(t, s.be1, "protected")
	s.wantCopies(t, s.be2, "kim", "team", 1, "old")
}

func (s modeSite) testNewAddress(t *testing.T) {
	s.wantProtected(t, "old-address")

	s.ctl(t, "backend", "set", s.be2.Server, "--imap", strconv.Itoa(cyrus.IMAPPort))
	s.wantEvent(t, "because its replica has another address")
	s.wantProtected(t, "after")

	// sync_client -A copies shared mailboxes and users without a RESTART between them. Cyrus 3.12 looks the folders of both up.
	t.Run("a full copy is allowed", func(t *testing.T) {
		s.as(t, s.be1, "cyrus", "CREATE notices")
		s.exec(t, s.be1, "sync_client", "-L", "-A")
	})
}
