//go:build cyrus

package moves

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"murder/test/cyrus"
	"murder/test/kit/harness"
)

// A backend is restored from a backup, and takes mail before the operator fails over to its newer replica.
func TestFailoverOfARestoredBackend(t *testing.T) {
	t.Parallel()
	s := startReturnSite(t, "kim", "lee")
	s.as(t, s.be1, "cyrus", "CREATE user.kim", "CREATE user.kim.old")
	s.as(t, s.be1, "kim", "SETACL INBOX.old lee lr")
	s.put(t, s.be1, "kim", "INBOX", "early")
	s.replay(t)
	noError(t, s.be1.Stop())
	backup := must[cyrus.Volume](t)(s.be1.Snapshot(cyrus.AllData))
	noError(t, s.be1.Start())
	s.as(t, s.be1, "kim", "CREATE INBOX.today", "DELETEACL INBOX.old lee")
	s.put(t, s.be1, "kim", "INBOX.today", "filed")
	s.put(t, s.be1, "kim", "INBOX", "today")
	s.replay(t)

	noError(t, s.be1.Stop())
	noError(t, s.be1.Mount(backup))
	noError(t, s.be1.Start())
	s.put(t, s.be1, "kim", "INBOX", "restored") // with the UID of "today"
	awaitRecord := func(want bool) {
		t.Helper()
		pairAwait(t, "the map follows the server in use", func() error {
			list := s.ctl(t, "mailbox", "list", "--consistent", "-o", "plain")
			return pairCheck(strings.Contains(list, "user.kim.today") == want, list)
		})
	}
	s.reconcile(t, s.be1)
	awaitRecord(false)
	out, _ := s.Murderctl(t.Context(), s.at, "doctor") // it exits with 1 if it finds a problem
	wantText(t, string(out), "revoked rights are back")

	s.failOver(t)
	s.wantNoAccess(t, "lee", "user.kim.old")
	s.wantMail(t, "kim", "INBOX.old")
	s.reconcile(t, s.be2)
	awaitRecord(true)
	s.ctl(t, "backend", "return", s.be1.Server, "--yes")
	s.wantMail(t, "kim", "INBOX", "early", "today", "restored")
	s.ctl(t, "backend", "return", s.be1.Server, "--rejoin", "--yes")
	s.AwaitEqual(t)
	s.wantMail(t, "kim", "INBOX", "early", "today", "restored")
	s.wantMail(t, "kim", "INBOX.today", "filed")
	s.wantCopies(t, s.be1, "kim", "INBOX", 1, "early", "today", "restored")
	s.wantCopies(t, s.be1, "kim", "INBOX.today", 1, "filed")
}

// The backup has the user's former name, which the backend then puts into the map again.
func TestReturnOfABackendRestoredToBeforeARename(t *testing.T) {
	t.Parallel()
	if !cyrus.AtLeast(t, 3, 6) {
		t.Skip("this Cyrus has no index of unique IDs")
	}
	s := startReturnSiteOn(t, harness.Options{Coordinators: 3, Frontends: 1}, "kim", "kira")
	s.as(t, s.be1, "cyrus", "CREATE user.kim", "CREATE user.kim.work")
	s.put(t, s.be1, "kim", "INBOX.work", "early")
	s.replay(t)
	noError(t, s.be1.Stop())
	backup := must[cyrus.Volume](t)(s.be1.Snapshot(cyrus.AllData))
	noError(t, s.be1.Start())
	s.as(t, s.be1, "cyrus", "RENAME user.kim user.kira")
	s.put(t, s.be1, "kira", "INBOX.work", "today")
	s.replay(t)

	noError(t, s.be1.Stop())
	noError(t, s.be1.Mount(backup))
	noError(t, s.be1.Start())
	s.exec(t, s.be1, "ctl_mboxlist", "-m")
	s.put(t, s.be1, "kim", "INBOX.work", "restored")
	s.reconcile(t, s.be1)

	noError(t, s.Pause("c3")) // so that the failover's positions are still in the journal
	s.be1.Kill()
	s.refused(t, "will stay unavailable", "backend", "fail-over", s.be1.Server, "--is-off", "--yes")
	noError(t, s.be1.Start())
	wantIn(t, s.ctl(t, "mailbox", "list", "--consistent", "-o", "plain", "--server", s.be1.Server), "user.kim.work")

	s.ctl(t, "backend", "return", s.be1.Server, "--rejoin", "--yes")
	noError(t, s.Resume("c3"))
	s.reconcile(t, s.be2)
	s.wantCopies(t, s.be1, "kira", "INBOX.work", 1, "early", "today", "restored")
	s.wantMail(t, "kira", "INBOX.work", "early", "today", "restored")
	if list := s.ctl(t, "mailbox", "list", "--consistent", "-o", "plain"); strings.Contains(list, "user.kim") {
		t.Errorf("the former name stays: %s", list)
	}
}

// The restored backend has reused UIDs, and the user then purges the messages that had them on the successor.
func TestReturnOfARestoredBackendAfterAPurge(t *testing.T) {
	t.Parallel()
	s := startReturnSite(t, "kim")
	folders := []string{"INBOX", "INBOX.renamed", "INBOX.deleted"}
	putAll := func(tag string) {
		for i, folder := range folders {
			s.put(t, s.be1, "kim", folder, fmt.Sprint(tag, i))
		}
	}
	s.as(t, s.be1, "cyrus", "CREATE user.kim", "CREATE user.kim.renamed", "CREATE user.kim.deleted")
	putAll("early")
	s.replay(t)
	noError(t, s.be1.Stop())
	backup := must[cyrus.Volume](t)(s.be1.Snapshot(cyrus.AllData))
	noError(t, s.be1.Start())
	putAll("today")
	replicated := time.Now().Unix()
	s.replay(t)

	noError(t, s.be1.Stop())
	noError(t, s.be1.Mount(backup))
	noError(t, s.be1.Start())
	until(t, "Cyrus's clock shows a later time", func() bool { return time.Now().Add(-time.Second).Unix() > replicated })
	putAll("restored")
	s.failOver(t)
	for _, folder := range folders {
		s.as(t, s.be2, "kim", "SELECT "+folder, `STORE 1:* +FLAGS \Deleted`, "EXPUNGE")
	}
	s.as(t, s.be2, "kim", "RENAME INBOX.renamed INBOX.new", "DELETE INBOX.deleted")
	s.exec(t, s.be2, "cyr_expire", "-X", "0s", "-D", "0s")

	s.ctl(t, "backend", "return", s.be1.Server, "--rejoin", "--yes")
	s.reconcile(t, s.be2)
	s.wantMail(t, "kim", "INBOX", "restored0")
	s.wantMail(t, "kim", "INBOX.new", "restored1")
	s.wantMail(t, "kim", "INBOX.deleted", "restored2")
	s.wantCopies(t, s.be1, "kim", "INBOX", 1, "restored0")
}

// The failover has noted that the successor had the folder. That must not make its loss look like the user's deletion.
func TestReturnRecoversAFolderThatTheSuccessorHasLost(t *testing.T) {
	t.Parallel()
	s := startReturnSite(t, "kim")
	s.as(t, s.be1, "cyrus", "CREATE user.kim", "CREATE user.kim.lost", "CREATE user.kim.deleted")
	s.put(t, s.be1, "kim", "INBOX.lost", "wanted")
	s.put(t, s.be1, "kim", "INBOX.deleted", "unwanted")
	s.replay(t)
	s.failOver(t)

	s.as(t, s.be2, "kim", "DELETE INBOX.deleted", "RENAME INBOX.lost INBOX.lost2")
	s.exec(t, s.be2, "cyr_expire", "-X", "0s", "-D", "0s")
	s.as(t, s.be2, "cyrus", "SYNCAPPLY LOCAL_UNMAILBOX user.kim.lost2")
	records := func() string { return s.ctl(t, "mailbox", "list", "--consistent", "-o", "plain") }
	until(t, "the map drops the lost folder", func() bool {
		s.reconcile(t, s.be2)
		return !strings.Contains(records(), "user.kim.lost")
	})

	s.ctl(t, "backend", "return", s.be1.Server, "--rejoin", "--yes")
	s.wantMail(t, "kim", "INBOX.lost", "wanted")
	if list := records(); strings.Contains(list, "\nuser.kim.deleted") {
		t.Errorf("the deleted folder is back: %s", list)
	}
}

// The copy is as a failover leaves it on a replica that has missed the revocation of lee's right.
func TestUndeleteOfASetAsideCopyRevivesNoRight(t *testing.T) {
	t.Parallel()
	const aside = "DELETED.user.kim.work.7FFFF000"
	s := startReturnSite(t, "kim", "lee", "max")
	s.as(t, s.be1, "cyrus", "CREATE user.kim", "CREATE user.kim.work", "SETACL user.kim.work max lr",
		"CREATE user.kim.old", "SETACL user.kim.old max lr", "SETACL user.kim.old lee lr")
	s.put(t, s.be1, "kim", "INBOX.old", "early")
	s.as(t, s.be1, "cyrus", "SYNCAPPLY LOCAL_RENAME %(OLDMBOXNAME user.kim.old NEWMBOXNAME "+aside+" PARTITION default)")
	s.reconcile(t, s.be1)

	s.ctl(t, "mailbox", "undelete", aside, "--to", "user.kim.restored", "--yes")
	s.wantMail(t, "kim", "INBOX.restored", "early")
	s.as(t, s.be1, "max", "EXAMINE user.kim.restored")
	s.wantNoAccess(t, "lee", "user.kim.restored")
}
