//go:build cyrus

package moves

import (
	"testing"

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
