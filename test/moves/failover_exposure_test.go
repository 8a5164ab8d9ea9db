//go:build cyrus

package moves

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"murder/internal/mbox"
	"murder/mupdate"
	"murder/test/kit/safety"
)

func TestReturnKeepsPrivateMailPrivate(t *testing.T) {
	t.Parallel()
	s := startReturnSite(t, "pat", "ida")
	s.as(t, s.be1, "cyrus", "CREATE user.pat", "CREATE user.pat.Pay", "CREATE user.pat.Notes", "CREATE user.ida")
	s.replay(t)
	s.put(t, s.be1, "pat", "INBOX.Pay", "private")
	s.put(t, s.be1, "pat", "INBOX.Notes", "note")
	s.failOver(t)
	s.as(t, s.be2, "pat", "DELETE INBOX.Pay", "CREATE INBOX.Pay", "SETACL INBOX.Pay ida lr", "DELETE INBOX.Notes", "CREATE INBOX.Notes")
	s.ctl(t, "backend", "return", s.be1.Server, "--yes")
	s.AwaitEqual(t)
	s.wantMail(t, "ida", "user.pat.Pay")
	s.wantNoAccess(t, "ida", "user.pat.Pay-recovered")
	s.wantMail(t, "pat", "INBOX.Pay-recovered", "private")
	s.wantMail(t, "pat", "INBOX.Notes", "note")
}

// So many changes follow the reuse of two names that the map's history no longer shows it, and no marker has ever passed.
func TestFailoverBeyondTheHistory(t *testing.T) {
	t.Parallel()
	s := startReturnSite(t, "hugo", "pat", "ida")
	s.as(t, s.be1, "cyrus", "CREATE user.hugo", "CREATE user.pat", "CREATE user.pat.Pay", "CREATE user.ida")
	s.put(t, s.be1, "hugo", "INBOX", "earlier")
	s.put(t, s.be1, "pat", "INBOX.Pay", "private")
	s.replay(t)
	s.as(t, s.be1, "cyrus", "SETACL user.hugo cyrus x", "DELETE user.hugo", "CREATE user.hugo")
	s.as(t, s.be1, "pat", "DELETE INBOX.Pay", "CREATE INBOX.Pay")
	for range 20 {
		s.as(t, s.be1, "cyrus", "SETACL user.hugo pat l", "DELETEACL user.hugo pat", "SETACL user.pat.Pay ida l", "SETACL user.pat.Pay ida lr")
	}
	s.failOver(t)
	s.wantNoAccess(t, "hugo", "INBOX")
	s.wantNoAccess(t, "ida", "user.pat.Pay")
}

// Later changes have filled the whole history, and no marker has ever passed.
func TestFailoverToAReplicaOfUnknownAge(t *testing.T) {
	t.Parallel()
	s := startReturnSite(t, "pat")
	s.as(t, s.be1, "cyrus", "CREATE user.pat")
	s.put(t, s.be1, "pat", "INBOX", "kept")
	s.exec(t, s.be1, "sync_client", "-L", "-u", "pat")
	c, err := mupdate.Dial(t.Context(), mupdate.ClientConfig{Addresses: s.Addrs("mupdate")[:1], SASL: mupdate.Password("cyrus", "labpass")})
	noError(t, err)
	defer c.Close()
	for batch := range 34 {
		writes := make([]mbox.Write, 0, 1000)
		for i := range 500 {
			name := mbox.Name(fmt.Sprintf("news.%d.%d", batch, i))
			writes = append(writes, mbox.Write{Kind: mbox.Activate, Name: name, Location: mbox.At(mbox.Server(s.be1.Server), "default"), ACL: "cyrus\tl\t"},
				mbox.Write{Kind: mbox.Delete, Name: name})
		}
		_, err := c.Batch(t.Context(), writes)
		noError(t, err)
	}
	s.be1.Kill()
	failOver := []string{"backend", "fail-over", s.be1.Server, "--is-off", "--yes"}
	s.refused(t, "Add --force", failOver...)
	s.ctl(t, append(failOver, "--force")...)
	s.AwaitEqual(t)
	s.wantMail(t, "pat", "INBOX", "kept")
}

func TestReturnNamesAUserWhoIsOnNeitherServer(t *testing.T) {
	t.Parallel()
	s := startReturnSite(t, "kim")
	s.as(t, s.be1, "cyrus", "CREATE user.kim")
	s.replay(t)
	s.as(t, s.be1, "cyrus", "CREATE user.zed", "LOCALDELETE user.zed")
	s.failOver(t)
	rejoin := []string{"backend", "return", s.be1.Server, "--rejoin", "--yes"}
	s.refused(t, "backend forget", rejoin...)
	s.ctl(t, "backend", "forget", s.be1.Server, "--yes")
	s.ctl(t, rejoin...)
}

func TestDiscardKeepsSetAsideMail(t *testing.T) {
	t.Parallel()
	s := startReturnSite(t, "kim", "lee", "max")
	s.as(t, s.be1, "cyrus", "CREATE user.kim")
	setAside := func(user string) { // as an earlier failover to be1 does
		s.as(t, s.be1, "cyrus", "LOCALCREATE user."+user)
		s.put(t, s.be1, user, "INBOX", user)
		s.as(t, s.be1, "cyrus", "SYNCAPPLY LOCAL_RENAME %(OLDMBOXNAME user."+user+" NEWMBOXNAME DELETED.user."+user+".7FFFF000 PARTITION default)")
	}
	setAside("lee")
	s.replay(t)
	setAside("max")
	s.failOver(t)
	s.refused(t, "were found only at", "backend", "return", s.be1.Server, "--discard", "--yes")
	if s.as(t, s.be1, "cyrus", `LIST "" DELETED.user.max.7FFFF000`) == "" {
		t.Error(safety.Violation + "the only copy of a set-aside inbox is deleted")
	}
	if left := s.as(t, s.be1, "cyrus", `LIST "" DELETED.user.lee.7FFFF000`); left != "" {
		t.Errorf("a replicated inbox is kept: %s", left)
	}
}

// The replica learns that the messages have left their folders, but not where they went.
func TestReturnRecoversMailThatWasFiledLate(t *testing.T) {
	t.Parallel()
	s := startReturnSite(t, "pat")
	s.as(t, s.be1, "cyrus", "CREATE user.pat", "CREATE user.pat.a", "CREATE user.pat.b", "CREATE user.pat.c", "CREATE user.pat.kept")
	sources := []string{"INBOX.a", "INBOX.b", "INBOX.c"}
	for _, folder := range sources {
		s.put(t, s.be1, "pat", folder, folder)
	}
	s.replay(t)
	for _, folder := range sources {
		s.as(t, s.be1, "pat", "SELECT "+folder, "MOVE 1 INBOX.kept")
	}
	s.exec(t, s.be1, "sync_client", "-L", "-m", "user.pat.b")
	s.as(t, s.be1, "pat", "DELETE INBOX.a")
	s.failOver(t)
	s.as(t, s.be2, "pat", "SELECT INBOX.c", `STORE 1 +FLAGS \Deleted`, "CLOSE") // this one must not come back
	for range 2 {
		s.ctl(t, "backend", "return", s.be1.Server, "--yes")
		s.wantMail(t, "pat", "INBOX.kept", "INBOX.a", "INBOX.b")
	}
}

func TestDiscardKeepsWhatTheSuccessorCannotOpen(t *testing.T) {
	t.Parallel()
	s := startReturnSite(t, "pat")
	s.as(t, s.be1, "cyrus", "CREATE user.pat", "CREATE user.pat.work")
	s.put(t, s.be1, "pat", "INBOX.work", "only")
	s.replay(t)
	s.failOver(t)
	noError(t, os.Remove(filepath.Join(s.exec(t, s.be2, "mbpath", "user.pat.work"), "cyrus.index")))
	s.refused(t, "cannot open user.pat.work", "backend", "return", s.be1.Server, "--discard", "--yes")
	s.wantCopies(t, s.be1, "pat", "INBOX.work", 1, "only")
}

func TestDiscardKeepsFoldersWithOneDirectory(t *testing.T) {
	t.Parallel()
	s := startReturnSite(t, "kim", "lee")
	sameID := " (MAILBOXID " + strings.Repeat("a", 24) + ")"
	s.as(t, s.be1, "cyrus", "CREATE user.kim", "CREATE user.lee", "CREATE user.kim.work"+sameID)
	s.replay(t)
	s.as(t, s.be1, "cyrus", "CREATE user.lee.work"+sameID)
	s.put(t, s.be1, "lee", "INBOX.work", "private")
	s.failOver(t)
	s.refused(t, "user.kim.work", "backend", "return", s.be1.Server, "--discard", "--yes")
	s.wantCopies(t, s.be1, "lee", "INBOX.work", 1, "private")
	s.wantMail(t, "kim", "INBOX.work")
}
