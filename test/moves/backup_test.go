//go:build cyrus

package moves

import (
	"fmt"
	"strings"
	"testing"

	"murder/test/cyrus"
)

func TestManualRestoresAMessage(t *testing.T) {
	t.Parallel()
	s := startBackupSite(t)
	s.as(t, s.be1, "cyrus", "CREATE user.jane")
	s.file(t, s.be1, "jane", "INBOX", "one")
	s.file(t, s.be1, "jane", "INBOX", "two")
	s.awaitReplicated(t)
	s.copyStopped(t, s.be2)
	expunge := func(t *testing.T) {
		s.as(t, s.be1, "jane", "SELECT INBOX", `STORE 1:* +FLAGS (\Deleted)`, "EXPUNGE")
		s.awaitReplicated(t)
		s.wantCopies(t, s.be2, "jane", "INBOX", 0, "one", "two")
	}

	expunge(t)
	p := s.follow(t, "../../docs/reference/restores.md", "Use Cyrus's unexpunge")
	p.ctl(t, s.be1.Server)
	wantIn(t, p.on(t, s.be1), "UID: 1", "UID: 2")
	p.on(t, s.be1)
	s.wantMail(t, "jane", "INBOX", "one")
	p.on(t, s.be1)
	s.awaitReplicated(t)
	s.wantCopies(t, s.be2, "jane", "INBOX", 1, "one", "two")

	t.Run("murderctl", func(t *testing.T) {
		s.requireUnexpunge(t, "jane")
		expunge(t)
		p := s.follow(t, restorePage, "Restore an expunged message")
		p.ctl(t, "user.jane gets back 2 messages")
		p.ctl(t)
		s.awaitReplicated(t)
		s.wantCopies(t, s.be2, "jane", "INBOX", 1, "one", "two")
	})

	expunge(t)
	runShell(t, s.be1, "cyrus cyr_expire -X 0s")
	s.restoreFirstMessage(t, s.be1, "jane")
	s.wantMail(t, "jane", "INBOX.Restored", "one")
	s.awaitReplicated(t)
	s.wantCopies(t, s.be2, "jane", "INBOX.Restored", 1, "one")
}

func (s *backupSite) restoreFirstMessage(t *testing.T, n *cyrus.Node, user string) {
	p := s.follow(t, copiesPage, "Restore a message from a copy")
	s.ctl(t, strings.Fields(strings.ReplaceAll(p.take(t, 1), "jane", user))[1:]...)
	s.awaitReplicated(t) // or the replication of the new folder could carry the message along
	wantIn(t, runShell(t, n, strings.ReplaceAll(p.take(t, 5), "jane", user)), "1.:Subject: ", "uid 1 found")
}

// beforeBackup creates the users that the backup will have.
func (s *backupSite) beforeBackup(t *testing.T, n *cyrus.Node) {
	for _, user := range []string{"jane", "kim", "lee", "max"} {
		s.as(t, n, "cyrus", "CREATE user."+user)
		s.file(t, n, user, "INBOX", "early")
	}
	s.as(t, n, "jane", "SETACL INBOX lee lr")
	s.awaitReplicated(t)
}

// afterBackup revokes a right, creates anna, renames max and moves kim away.
func (s *backupSite) afterBackup(t *testing.T, n, other *cyrus.Node) {
	s.awaitDelivery(t, "jane", "late")
	s.as(t, n, "jane", "DELETEACL INBOX lee")
	s.as(t, n, "cyrus", "CREATE user.anna", "RENAME user.max user.maxine")
	s.file(t, n, "anna", "INBOX", "late")
	s.ctl(t, "move", "user", "kim", "--to", other.Server, "--yes")
	s.awaitDelivery(t, "kim", "late")
	s.awaitReplicated(t)
}

// recreateAnna gives the user whom the backup lacks an inbox on a server.
func (s *backupSite) recreateAnna(t *testing.T, missingAt, at *cyrus.Node) {
	s.deliver(t, "anna", "deferred", 451)

	p := s.follow(t, copiesPage, "A mailbox is missing after a restore")
	p.ctl(t, "user.anna", missingAt.Server)
	s.ctl(t, strings.Fields(strings.ReplaceAll(p.take(t, 1), "be2", missingAt.Server))[1:]...)
	s.ctl(t, append(strings.Fields(p.take(t, 1))[1:], "--backend", at.Server)...)
	s.AwaitEqual(t)
	s.awaitDelivery(t, "anna", "deferred")
}

// rescueAnna restores her mail from the files that were set aside.
func (s *backupSite) rescueAnna(t *testing.T, at *cyrus.Node, moved string) {
	s.backup = strings.TrimSpace(strings.TrimPrefix(moved, "moved to "))
	s.restoreFirstMessage(t, at, "anna")
	s.wantMail(t, "anna", "INBOX.Restored", "late")
}

func (s *backupSite) wantUIDGap(t *testing.T, n *cyrus.Node) {
	t.Helper()
	if next := s.statusItem(t, n, "jane", "INBOX", "UIDNEXT"); next < 100000 {
		t.Errorf("the next UID is %d, so those of lost messages are used again", next)
	}
}

func TestManualRestoresALoneBackend(t *testing.T) {
	t.Parallel()
	s := startBackupSite(t)
	s.beforeBackup(t, s.lone)
	s.copyStopped(t, s.lone)
	s.throughArchive(t, s.lone)
	s.afterBackup(t, s.lone, s.be1)
	s.awaitCounter(t, s.lone)

	p := s.follow(t, copiesPage, "Replace a server's files")
	p.on(t, s.lone)
	moved := p.on(t, s.lone)
	p.on(t, s.lone)
	p = s.follow(t, copiesPage, "Restore a backend without a replica")
	p.on(t, s.lone)
	s.awaitDelivery(t, "jane", "new")
	p.ctl(t, "missing")

	s.wantMail(t, "jane", "INBOX", "early", "new")
	s.wantNoAccess(t, "lee", "user.jane")
	s.wantUIDGap(t, s.lone)
	s.recreateAnna(t, s.lone, s.lone)
	s.rescueAnna(t, s.lone, moved)

	s.wantMail(t, "maxine", "INBOX", "early")

	s.ctl(t, "mailbox", "delete-copy", "user.kim", "--at", s.lone.Server, "--yes")
	s.wantMail(t, "kim", "INBOX", "early", "late")
}

// snapshotUnderLoad returns the messages that lee had received before the snapshot. More arrive during it.
func (s *backupSite) snapshotUnderLoad(t *testing.T) (ids []string) {
	for i := range 10 {
		ids = append(ids, fmt.Sprint("before", i))
		s.awaitDelivery(t, "lee", ids[i])
	}

	sent := 0
	stop := pairLoop(t, 0, func() {
		sent++
		if reply, err := pairDeliver(s.Addr("f1", "lmtp"), "lee", fmt.Sprint("during", sent)); reply.Code != 250 {
			t.Errorf("a delivery during the snapshot: %v, %v", reply, err)
		}
	})
	defer stop()
	s.snapshot(t, s.be1)
	return ids
}

func TestManualRestoresAPairFromASnapshot(t *testing.T) {
	t.Parallel()
	s := startBackupSite(t)
	s.moveToBtrfs(t, s.be1)
	s.as(t, s.be1, "cyrus", "CREATE user.pat", "CREATE user.pat.Private")
	s.file(t, s.be1, "pat", "INBOX", "early")
	s.beforeBackup(t, s.be1)
	delivered := s.snapshotUnderLoad(t)
	s.throughArchive(t, s.be1)
	s.as(t, s.be1, "cyrus", "SETACL user.pat cyrus x", "DELETE user.pat")
	s.awaitReplicated(t)
	s.as(t, s.be1, "cyrus", "CREATE user.pat") // for another person
	s.afterBackup(t, s.be1, s.lone)

	p := s.follow(t, copiesPage, "Replace a server's files")
	p.on(t, s.be1, s.be2)
	moved := p.on(t, s.be1, s.be2)
	p.on(t, s.be2)
	p = s.follow(t, copiesPage, "Restore a pair")
	p.on(t, s.be2)
	p.ctl(t, "user.anna", "has older data than it had before")
	p.ctl(t, "fail-over done", "user.anna")
	p.ctl(t, "compared with the map")
	s.awaitDelivery(t, "jane", "new")

	s.recreateAnna(t, s.be1, s.be2)
	s.wantNoAccess(t, "pat", "INBOX")
	s.ctl(t, "backend", "forget", s.be1.Server, "user.pat", "--yes")
	s.ctl(t, "mailbox", "create", "pat", "--same-user", "--backend", s.be2.Server)

	p = s.follow(t, copiesPage, "Make the empty server the replica")
	p.on(t, s.be1)
	p.on(t, s.be1)
	p.ctl(t)

	s.rescueAnna(t, s.be2, moved)
	s.wantMail(t, "jane", "INBOX", "early", "new")
	s.wantMail(t, "kim", "INBOX", "early", "late")
	s.wantMail(t, "maxine", "INBOX", "early")
	s.wantMail(t, "pat", "INBOX")
	s.wantNoAccess(t, "pat", "INBOX.Private")
	s.wantNoAccess(t, "lee", "user.jane")
	s.wantUIDGap(t, s.be2)
	s.wantCopies(t, s.be1, "jane", "INBOX", 1, "early", "new")
	s.wantCopies(t, s.be1, "lee", "INBOX", 1, delivered...)
}

func TestManualKeepsTheNewerReplica(t *testing.T) {
	t.Parallel()
	s := startBackupSite(t)
	s.beforeBackup(t, s.be1)
	noError(t, s.be1.Stop())
	image := must[cyrus.Volume](t)(s.be1.Snapshot(cyrus.AllData))
	noError(t, s.be1.Start())
	s.awaitReplicated(t) // a CREATE that the push at the start overtakes would look like the reuse of a name
	s.as(t, s.be1, "jane", "CREATE INBOX.newer")
	s.afterBackup(t, s.be1, s.lone)
	s.awaitCounter(t, s.be1)

	s.be1.Kill()
	noError(t, s.be1.Mount(image))
	noError(t, s.be1.Start())
	s.wantNoAccess(t, "lee", "user.jane")
	s.wantDoctor(t, olderData, "its repair is waiting")
	s.deliver(t, "jane", "deferred", 451)
	s.file(t, s.be1, "jane", "INBOX", "new")

	p := s.follow(t, restorePage, "A backend was restored from a backup")
	p.on(t, s.be1)
	p.ctl(t, "fail-over done")
	p.on(t, s.be1)
	p.ctl(t)

	s.awaitReplicated(t)
	s.wantMail(t, "jane", "INBOX", "early", "late", "new")
	s.wantMail(t, "jane", "INBOX.newer")
	s.wantNoAccess(t, "lee", "user.jane")
	s.wantMail(t, "anna", "INBOX", "late")
	s.wantMail(t, "kim", "INBOX", "early", "late")
	s.wantMail(t, "maxine", "INBOX", "early")
	s.wantCopies(t, s.be1, "jane", "INBOX", 1, "early", "late", "new")
}
