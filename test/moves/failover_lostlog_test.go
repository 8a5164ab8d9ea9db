//go:build cyrus

package moves

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"murder/cluster/pairs/supervisor"
	"murder/test/cyrus"
	"murder/test/kit/harness"
)

// dieAfterLosing has the backend lose its sync log with some changes in it, and kills it once markers pass again. Just
// before that it makes the late changes, if any, which are not replicated either.
func (s *relaySite) dieAfterLosing(t *testing.T, changes, late func()) {
	t.Helper()
	restart := func(cyrusConf string) {
		noError(t, s.be1.Stop())
		noError(t, os.RemoveAll(filepath.Join(s.be1.Dir(), "conf", "sync")))
		noError(t, s.be1.Extend(s.imapdConf, cyrusConf))
		noError(t, s.be1.Start())
	}
	s.awaitReplicated(t)
	restart("")
	changes()
	changed := time.Now() // only the first marker after that is sure to count, because the comparison then contradicts them
	restart(s.cyrusConf)
	s.awaitLag(t, "a marker passes", func(l supervisor.Lag) bool { return l.Reached.After(changed) && l.BackendError == "" })
	if late != nil {
		restart("")
		late()
	}
	s.be1.Kill()
	s.awaitLag(t, "be1 is missed", func(l supervisor.Lag) bool { return l.BackendError != "" }) // which stores how far the markers have come
}

func TestFailoverAfterNewOwnerWasLost(t *testing.T) {
	t.Parallel()
	s := startRelaySite(t, harness.Options{Coordinators: 1, Frontends: 1}, cyrus.Options{NoPush: true, Users: []string{"kim", "lee"}})
	renew := func(user, id string) {
		s.as(t, s.be1, "cyrus", "SETACL user."+user+" cyrus x", "DELETE user."+user, "CREATE user."+user)
		s.file(t, s.be1, user, "INBOX", id)
	}
	s.as(t, s.be1, "cyrus", "CREATE user.kim", "CREATE user.lee")
	s.file(t, s.be1, "kim", "INBOX", "former")
	s.awaitReplicated(t)
	renew("lee", "replicated")
	s.dieAfterLosing(t, func() { renew("kim", "lost") }, nil)
	s.refused(t, "will stay unavailable", "backend", "fail-over", s.be1.Server, "--is-off", "--yes")
	s.AwaitEqual(t)

	s.wantNoAccess(t, "kim", "INBOX")
	s.wantMail(t, "lee", "INBOX", "replicated")
	wantIn(t, s.as(t, s.be2, "cyrus", `LIST "" DELETED.*`), "DELETED.user.kim.7FFFF000")
}

func TestFailoverAfterRenamesWereLost(t *testing.T) {
	t.Parallel()
	s := startRelaySite(t, harness.Options{Coordinators: 1, Frontends: 1}, cyrus.Options{NoPush: true, Users: []string{"kim", "lee"}})
	s.as(t, s.be1, "cyrus", "CREATE user.kim", "CREATE user.lee")
	for _, folder := range []string{"draft", "new", "sent", "outbox", "notes"} {
		s.as(t, s.be1, "kim", "CREATE INBOX."+folder)
		s.file(t, s.be1, "kim", "INBOX."+folder, folder)
	}
	s.dieAfterLosing(t, func() {
		s.as(t, s.be1, "kim", "RENAME INBOX.draft INBOX.final",
			"RENAME INBOX.new INBOX.private", "CREATE INBOX.new", "RENAME INBOX.new INBOX.team", "SETACL INBOX.team lee lr",
			"RENAME INBOX.sent INBOX.archive", "RENAME INBOX.outbox INBOX.sent",
			"RENAME INBOX.notes INBOX.diary", "CREATE INBOX.notes", "SETACL INBOX.notes lee lr")
	}, nil)
	s.refused(t, "will stay unavailable", "backend", "fail-over", s.be1.Server, "--is-off", "--yes")
	s.AwaitEqual(t)

	s.wantMail(t, "kim", "INBOX.final", "draft")
	s.wantNoAccess(t, "lee", "user.kim.team") // the replica's "new" is what kim now calls "private"
	s.wantMail(t, "kim", "INBOX.notes", "notes")
	s.wantNoAccess(t, "lee", "user.kim.notes") // it is the diary
	// These are the only copies, so cyr_expire must not purge them.
	wantIn(t, s.as(t, s.be2, "cyrus", `LIST "" DELETED.*`), "DELETED.user.kim.new.7FFFF000", "DELETED.user.kim.outbox.7FFFF000")
}

// Names change hands in a lost sync log, and again shortly before the backend dies.
func TestFailoverAfterLostAndLateChanges(t *testing.T) {
	t.Parallel()
	s := startRelaySite(t, harness.Options{Coordinators: 1, Frontends: 1}, cyrus.Options{NoPush: true,
		Users: []string{"kim", "lee", "ann", "bea", "cat", "dan", "eve", "fay", "gil"}, Conf: map[string][]string{"": {"delete_mode: immediate"}}})
	s.as(t, s.be1, "cyrus", "CREATE user.kim", "CREATE user.lee")
	for _, user := range []string{"ann", "cat", "dan", "fay", "gil"} {
		s.as(t, s.be1, "cyrus", "CREATE user."+user)
		s.file(t, s.be1, user, "INBOX", user)
	}
	for _, folder := range []string{"old", "notes", "draft"} {
		s.as(t, s.be1, "kim", "CREATE INBOX."+folder)
		s.file(t, s.be1, "kim", "INBOX."+folder, folder)
	}
	s.awaitReplicated(t)
	s.as(t, s.be1, "cyrus", "RENAME user.ann user.bea")
	s.dieAfterLosing(t, func() {
		s.as(t, s.be1, "kim", "DELETE INBOX.old", "CREATE INBOX.old", "SETACL INBOX.old lee lr",
			"RENAME INBOX.notes INBOX.diary", "RENAME INBOX.draft INBOX.private", "CREATE INBOX.draft")
		s.as(t, s.be1, "cyrus", "RENAME user.dan user.eve", "RENAME user.gil user.hal", "CREATE user.ida")
	}, func() {
		s.as(t, s.be1, "kim", "CREATE INBOX.notes", "SETACL INBOX.notes lee lr", "RENAME INBOX.draft INBOX.team", "SETACL INBOX.team lee lr")
		s.as(t, s.be1, "cyrus", "RENAME user.cat user.ann", "RENAME user.fay user.dan", "RENAME user.ida user.gil")
	})
	s.refused(t, "will stay unavailable", "backend", "fail-over", s.be1.Server, "--is-off", "--yes")
	s.AwaitEqual(t)

	for _, folder := range []string{"old", "notes", "team"} { // on the replica these are kim's private folders
		s.wantNoAccess(t, "lee", "user.kim."+folder)
	}
	s.wantNoAccess(t, "gil", "INBOX") // the replica has only that of the user who is now hal
	s.wantMail(t, "bea", "INBOX", "ann")
	s.wantMail(t, "ann", "INBOX", "cat")
	s.wantMail(t, "dan", "INBOX", "fay") // and not the mail of the user who is now eve
	wantIn(t, s.as(t, s.be2, "cyrus", `LIST "" DELETED.*`), "DELETED.user.kim.draft.7FFFF000", "DELETED.user.dan.7FFFF000")
}
