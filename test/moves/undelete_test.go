//go:build cyrus

package moves

import (
	"testing"
	"time"

	"murder/test/cyrus"
	"murder/test/kit/harness"
	"murder/test/kit/mailuser"
)

func startUndeleteSite(t *testing.T, conf ...string) returnSite {
	return returnSite{startPairSite(t, harness.Options{Coordinators: 1, Frontends: 1},
		cyrus.Options{Users: []string{"jane", "boss", "pat", "lead"}, NoPush: true, Conf: map[string][]string{"": conf}})}
}

// The old directory layout is that of every user from before Cyrus 3.6.
func TestUndeleteInstallsNoScriptForAnotherUser(t *testing.T) {
	t.Parallel()
	s := startUndeleteSite(t, "mailbox_legacy_dirs: yes")
	s.as(t, s.be1, "cyrus", "CREATE user.jane", "CREATE user.boss")
	s.put(t, s.be1, "jane", "INBOX", "earlier")
	_, err := mailuser.User{Name: "jane"}.Sieve(s.be1.Addr(cyrus.SievePort), `PUTSCRIPT "gone" "discard;"`, `SETACTIVE "gone"`)
	noError(t, err)
	s.as(t, s.be1, "cyrus", "SETACL user.jane cyrus x", "DELETE user.jane")
	s.ctl(t, "mailbox", "undelete", "jane", "--to", "user.boss.Jane", "--yes")
	s.AwaitEqual(t)
	s.deliver(t, "boss", "later", 250)
	s.wantMail(t, "boss", "INBOX", "later")
	s.wantMail(t, "boss", "INBOX.Jane", "earlier")
}

// The site has no conversations, with which Cyrus 3.2 undeletes nothing (mailbox.c, mailbox_rename_copy).
func TestUndeleteKeepsOwnersApart(t *testing.T) {
	t.Parallel()
	s := startUndeleteSite(t)
	t.Run("the new owner gets the rights", s.testUndeleteForNewOwner)
	t.Run("a renamed user's folder stays private", s.testUndeleteAfterRename)
}

func (s returnSite) testUndeleteForNewOwner(t *testing.T) {
	s.as(t, s.be1, "cyrus", "CREATE user.pat", "CREATE user.pat.work", "CREATE user.lead")
	s.put(t, s.be1, "pat", "INBOX.work", "earlier")
	s.as(t, s.be1, "cyrus", "SETACL user.pat cyrus x", "DELETE user.pat", "CREATE user.pat")
	s.ctl(t, "mailbox", "undelete", "pat", "--to", "user.lead.Pat", "--yes")
	s.AwaitEqual(t)
	s.wantNoAccess(t, "pat", "user.lead.Pat")
	s.wantNoAccess(t, "pat", "user.lead.Pat.work")
	s.wantMail(t, "lead", "INBOX.Pat.work", "earlier")
}

// No deleted inbox shows that the name has had another owner.
func (s returnSite) testUndeleteAfterRename(t *testing.T) {
	s.as(t, s.be1, "cyrus", "CREATE user.jane", "CREATE user.jane.Pay")
	s.put(t, s.be1, "jane", "INBOX.Pay", "private")
	validity := int64(s.statusItem(t, s.be1, "jane", "INBOX.Pay", "UIDVALIDITY"))
	// As on a real site, the deletion is later than the UIDVALIDITY that the next inbox inherits.
	pairAwait(t, "Cyrus's clock has advanced", func() error { return pairCheck(time.Now().Unix() > validity+1, validity) })
	s.as(t, s.be1, "jane", "DELETE INBOX.Pay")
	s.as(t, s.be1, "cyrus", "RENAME user.jane user.boss")
	s.as(t, s.be1, "cyrus", "CREATE user.jane")
	s.refused(t, "earlier user of that name", "mailbox", "undelete", "jane", "--all", "--yes")
	s.wantNoAccess(t, "jane", "INBOX.Pay")
	s.refused(t, "WARNING: this copy may be from an earlier user", "mailbox", "undelete", "user.jane.Pay", "--to", "user.jane.Old")
	s.refused(t, "The former owner loses all rights", "mailbox", "undelete", "user.jane.Pay", "--to", "user.boss.Pay")
	s.ctl(t, "mailbox", "undelete", "user.jane.Pay", "--to", "user.boss.Pay", "--yes")
	s.AwaitEqual(t)
	s.wantMail(t, "boss", "INBOX.Pay", "private")

	s.as(t, s.be1, "jane", "CREATE INBOX.Own", "DELETE INBOX.Own")
	s.ctl(t, "mailbox", "undelete", "user.jane.Own", "--yes")

	// A user who has been undeleted is the same one.
	s.as(t, s.be1, "jane", "DELETE INBOX.Own")
	deleted := time.Now().Unix()
	pairAwait(t, "Cyrus's clock has advanced", func() error { return pairCheck(time.Now().Unix() > deleted+1, deleted) })
	s.as(t, s.be1, "cyrus", "SETACL user.jane cyrus x", "DELETE user.jane")
	s.ctl(t, "mailbox", "undelete", "jane", "--yes")
	s.ctl(t, "mailbox", "undelete", "user.jane.Own", "--yes")
}
