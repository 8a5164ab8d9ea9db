//go:build cyrus

package moves

import (
	"os"
	"path/filepath"
	"testing"
)

// The successor no longer has any record of the messages, so only the old backend shows where each was expunged.
func TestReturnRecoversFiledMailAfterAPurge(t *testing.T) {
	t.Parallel()
	s := startReturnSite(t, "pat")
	s.as(t, s.be1, "cyrus", "CREATE user.pat", "CREATE user.pat.kept")
	s.put(t, s.be1, "pat", "INBOX", "filed")
	s.put(t, s.be1, "pat", "INBOX", "deleted")
	s.replay(t)
	s.as(t, s.be1, "pat", "SELECT INBOX", "MOVE 1 INBOX.kept")
	s.exec(t, s.be1, "sync_client", "-L", "-m", "user.pat")
	s.as(t, s.be1, "pat", "SELECT INBOX", "MOVE 1 INBOX.kept")
	s.failOver(t)
	s.as(t, s.be2, "pat", "SELECT INBOX", `STORE 1 +FLAGS \Deleted`, "CLOSE")
	s.exec(t, s.be2, "cyr_expire", "-E", "0", "-X", "0")
	s.ctl(t, "backend", "return", s.be1.Server, "--discard", "--yes")
	s.wantMail(t, "pat", "INBOX.kept", "filed")
}

func TestDiscardKeepsWhatARenamedUserCannotOpen(t *testing.T) {
	t.Parallel()
	s := startReturnSite(t, "pat")
	s.as(t, s.be1, "cyrus", "CREATE user.pat", "CREATE user.pat.work")
	s.put(t, s.be1, "pat", "INBOX.work", "only")
	s.replay(t)
	s.failOver(t)
	s.as(t, s.be2, "cyrus", "RENAME user.pat user.sam")
	noError(t, os.Remove(filepath.Join(s.exec(t, s.be2, "mbpath", "user.sam.work"), "cyrus.index")))
	s.refused(t, "cannot open user.sam.work", "backend", "return", s.be1.Server, "--discard", "--yes")
	s.wantCopies(t, s.be1, "pat", "INBOX.work", 1, "only")
}
