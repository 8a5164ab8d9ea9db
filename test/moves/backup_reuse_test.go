//go:build cyrus

package moves

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"murder/cluster/admin"
	"murder/test/cyrus"
	"murder/test/kit/safety"
)

// reuseAfterBackup backs up a server, and then gives the names of its users to other people.
func (s *backupSite) reuseAfterBackup(t *testing.T, backend, saved *cyrus.Node, users ...string) cyrus.Volume {
	s.as(t, backend, "cyrus", "CREATE user.jane") // who keeps her name
	for _, user := range users {
		s.as(t, backend, "cyrus", "CREATE user."+user, "CREATE user."+user+".Private")
		s.file(t, backend, user, "INBOX", "early")
	}
	s.awaitReplicated(t)
	noError(t, saved.Stop())
	image := must[cyrus.Volume](t)(saved.Snapshot(cyrus.AllData))
	noError(t, saved.Start())

	for _, user := range users {
		s.as(t, backend, "cyrus", "SETACL user."+user+" cyrus x", "DELETE user."+user)
		s.awaitReplicated(t)
		s.as(t, backend, "cyrus", "CREATE user."+user)
		s.awaitDelivery(t, user, "late")
	}
	s.awaitReplicated(t)
	s.ctl(t, "backend", "reconcile", backend.Server)
	return image
}

// stopAndAwaitBlock stops the lone backend for long enough that the leader notices.
func (s *backupSite) stopAndAwaitBlock(t *testing.T, user string) {
	noError(t, s.lone.Stop())
	pairAwait(t, "the block", func() error {
		out, _ := s.Murderctl(t.Context(), s.at, "user", "status", user, "-o", "json") // it exits with 1
		return pairCheck(strings.Contains(string(out), "has had another owner"), string(out))
	})
}

func TestRestoreBlocksAnEarlierOwnersInbox(t *testing.T) {
	t.Parallel()
	s := startBackupSite(t)
	image := s.reuseAfterBackup(t, s.lone, s.lone, "pat", "sam")

	s.stopAndAwaitBlock(t, "pat")
	noError(t, s.lone.Start())
	s.awaitDelivery(t, "pat", "restarted")
	s.wantMail(t, "pat", "INBOX", "late", "restarted")

	s.stopAndAwaitBlock(t, "pat")
	noError(t, s.lone.MountUnnoticed(image))
	noError(t, s.lone.Start())
	s.wantNoAccess(t, "pat", "INBOX")

	s.wantDoctor(t, "another inbox under this name", "user.pat", "user.sam")
	s.awaitDelivery(t, "jane", "new")
	out, err := s.Murderctl(t.Context(), s.at, "backend", "reconcile", s.lone.Server) // it exits with 1
	wantIn(t, fmt.Sprint(string(out), err), "2 replaced")
	s.deliver(t, "pat", "deferred", 451)
	s.wantNoAccess(t, "pat", "INBOX")
	s.wantNoAccess(t, "pat", "INBOX.Private")
	if folders, _ := s.viaFrontend(t, "pat", `LIST "" *`); strings.Contains(folders, "Private") {
		t.Errorf(safety.Violation+"pat sees the earlier owner's folders:\n%s", folders)
	}

	p := s.follow(t, restorePage, "An inbox was replaced")
	p.ctl(t)
	s.ctl(t, append(strings.Fields(p.take(t, 1))[1:], "--backend", s.lone.Server)...)
	s.awaitDelivery(t, "pat", "deferred")
	s.wantMail(t, "pat", "INBOX", "deferred")
	s.wantNoAccess(t, "pat", "INBOX.Private")
	s.wantNoAccess(t, "pat", "user.pat-earlier")
	s.wantCopies(t, s.lone, "pat-earlier", "INBOX", 1, "early")

	s.wantNoAccess(t, "sam", "INBOX")
	p.ctl(t, "compared with the map")
	s.wantMail(t, "sam", "INBOX", "early")
}

func TestRepairSetsAnEarlierOwnersInboxAside(t *testing.T) {
	t.Parallel()
	s := startBackupSite(t)
	image := s.reuseAfterBackup(t, s.lone, s.lone, "pat")
	s.awaitCounter(t, s.lone)

	s.restoreLone(t, image)
	s.wantNoAccess(t, "pat", "INBOX")
	s.awaitDelivery(t, "jane", "new")
	s.deliver(t, "pat", "deferred", 451)
	pairAwait(t, "the inbox is missing", func() error {
		list := s.ctl(t, "mailbox", "list", "--state", "missing", "--consistent", "-o", "plain")
		return pairCheck(slices.Contains(strings.Fields(list), "user.pat"), list)
	})

	s.ctl(t, "backend", "forget", s.lone.Server, "user.pat", "--yes")
	s.ctl(t, "mailbox", "create", "pat", "--same-user", "--backend", s.lone.Server)
	s.awaitDelivery(t, "pat", "deferred")
	s.wantMail(t, "pat", "INBOX", "deferred")
	s.wantNoAccess(t, "pat", "INBOX.Private")
}

// New markers reach the restored replica, so that only the unique ID reveals the earlier inbox.
func TestFailoverToARestoredReplicaWithNewMarkers(t *testing.T) {
	t.Parallel()
	s := startBackupSite(t)
	image := s.reuseAfterBackup(t, s.be1, s.be2, "pat")

	noError(t, s.be2.Stop())
	noError(t, s.be2.Mount(image))
	noError(t, s.be2.Start())
	s.awaitReplicated(t)
	s.wantCopies(t, s.be2, "pat", "INBOX", 1, "early")

	s.be1.Kill()
	out, err := s.Murderctl(t.Context(), s.at, "backend", "fail-over", s.be1.Server, "--is-off", "--yes") // pat stays unavailable
	wantIn(t, fmt.Sprint(string(out), err), "fail-over done", "user.pat")
	s.wantNoAccess(t, "pat", "INBOX")
	s.wantNoAccess(t, "pat", "INBOX.Private")
	s.deliver(t, "pat", "deferred", 451)
}

// The failover cannot set aside what it cannot open. Its repetition must still compare the unique IDs.
func TestRepeatedFailoverComparesRepairedInboxes(t *testing.T) {
	t.Parallel()
	s := startBackupSite(t)
	image := s.reuseAfterBackup(t, s.be1, s.be2, "pat")

	noError(t, s.be2.Stop())
	noError(t, s.be2.Mount(image))
	noError(t, s.be2.Start())
	s.awaitReplicated(t)
	s.be1.Kill()

	wantBlockedAfter := func(output string, command ...string) {
		t.Helper()
		out, err := s.Murderctl(t.Context(), s.at, command...) // it may exit with 1: pat stays unavailable
		wantIn(t, fmt.Sprint(string(out), err), output)

		var inbox admin.Mailbox
		noError(t, s.MurderctlJSON(t.Context(), s.at, &inbox, "mailbox", "show", "user.pat"))
		if inbox.Server != s.be1.Server {
			t.Errorf(safety.Violation+"after %v, the map points to the earlier owner's inbox: %+v", command, inbox)
		}
		s.wantNoAccess(t, "pat", "INBOX")
		s.deliver(t, "pat", "deferred", 451)
	}
	failOver := func() {
		wantBlockedAfter("fail-over done", "backend", "fail-over", s.be1.Server, "--is-off", "--force", "--yes")
	}

	index := filepath.Join(s.exec(t, s.be2, "mbpath", "user.pat"), "cyrus.index")
	noError(t, os.Rename(index, index+".away"))
	failOver()

	noError(t, os.Rename(index+".away", index))
	failOver()
	s.wantNoAccess(t, "pat", "INBOX.Private")

	wantBlockedAfter("1 in conflict", "backend", "reconcile", s.be2.Server)
	wantBlockedAfter("their inbox is missing", "mailbox", "undelete", "user.pat", "--yes")
	wantBlockedAfter("may be an earlier owner's", "mailbox", "resolve", "user.pat", "--yes", "--holder", s.be2.Server)
	s.wantNoAccess(t, "pat", "INBOX.Private")
}
