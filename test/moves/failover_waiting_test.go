//go:build cyrus

package moves

import (
	"strings"
	"sync"
	"testing"

	"murder/internal/cyrussync"
	"murder/test/cyrus"
	"murder/test/kit/harness"
)

// Users arrive while the fence program runs. The replica has missed a user's rename, a folder's deletion and the reuse of a name.
func TestFailoverServesWaitingUsers(t *testing.T) {
	t.Parallel()
	s := returnSite{startPairSite(t, harness.Options{Coordinators: 1, Frontends: 1, Args: []string{"--set", `failover.fence_exec=["/bin/sh","-c","sleep 2"]`}},
		cyrus.Options{Users: []string{"kim", "lee", "old", "new", "hugo"}, NoPush: true, Conf: map[string][]string{"be1": replicateToBe2}})}
	s.declareAsync(t, s.be1.Server, s.be2.Server)
	for _, user := range []string{"kim", "lee", "old", "hugo"} {
		s.as(t, s.be1, "cyrus", "CREATE user."+user, "CREATE user."+user+".work")
		s.put(t, s.be1, user, "INBOX", "early."+user)
	}
	s.replay(t)
	s.as(t, s.be1, "lee", "DELETE INBOX.work")
	s.as(t, s.be1, "cyrus", "RENAME user.old user.new", "SETACL user.hugo cyrus x", "DELETE user.hugo", "CREATE user.hugo")

	s.be1.Kill()
	s.ctl(t, "backend", "fail-over", s.be1.Server, "--yes", "--detach")
	pairAwait(t, "be1 is fenced", func() error {
		list := s.ctl(t, "backend", "replica", "list", "-o", "json")
		return pairCheck(strings.Contains(list, `"fenced"`), list)
	})
	s.AwaitEqual(t)

	var clients sync.WaitGroup
	for user, want := range map[string]int{"kim": 250, "hugo": 451} {
		clients.Go(func() {
			if reply, err := pairDeliver(s.Addr("f1", "lmtp"), user, "waiting"); err != nil || reply.Code != want {
				t.Errorf("mail for %s: %v, %v; want %d", user, reply, err, want)
			}
		})
	}
	clients.Go(func() { s.wantMail(t, "new", "INBOX", "early.old") })
	clients.Go(func() { s.wantMail(t, "lee", "INBOX", "early.lee") })
	clients.Go(func() { s.wantNoAccess(t, "hugo", "INBOX") })
	clients.Wait()

	s.wantMail(t, "kim", "INBOX", "early.kim", "waiting")
	s.as(t, s.be2, "lee", "CREATE INBOX.work")
}

// A hung coordinator keeps the journal from being transferred before the rejoin. Only kim is unchanged on both servers.
func TestRejoinWritesNoNoteForUnchangedUsers(t *testing.T) {
	t.Parallel()
	requireJournal(t)
	users := []string{"kim", "lee", "max"}
	s := returnSite{startPairSite(t, harness.Options{Coordinators: 3, Frontends: 1},
		cyrus.Options{Users: users, NoPush: true, Conf: map[string][]string{"be1": replicateToBe2}})}
	s.declareAsync(t, s.be1.Server, s.be2.Server)
	for _, user := range users {
		s.as(t, s.be1, "cyrus", "CREATE user."+user, "CREATE user."+user+".work")
		s.put(t, s.be1, user, "INBOX", "early")
	}
	s.replay(t)
	s.put(t, s.be1, "lee", "INBOX.work", "late")

	noError(t, s.Pause("c3"))
	defer func() { noError(t, s.Resume("c3")) }()
	s.be1.Kill()
	s.ctl(t, "backend", "fail-over", s.be1.Server, "--is-off", "--yes")
	s.as(t, s.be2, "kim", "SUBSCRIBE INBOX.work")
	s.as(t, s.be2, "max", "SELECT INBOX", `STORE 1 +FLAGS \Deleted`, "EXPUNGE")
	s.exec(t, s.be2, "cyr_expire", "-E", "0", "-X", "0")
	noError(t, s.be1.Start())
	s.ctl(t, "backend", "return", s.be1.Server, "--rejoin", "--yes")

	s.wantMail(t, "lee", "INBOX.work", "late")
	s.wantMail(t, "max", "INBOX")
	wantIn(t, s.as(t, s.be1, "kim", `LSUB "" *`), "INBOX.work")
	if next := s.statusItem(t, s.be1, "kim", "INBOX", "UIDNEXT"); next != cyrussync.UIDGap+2 {
		t.Errorf("the new replica's next UID is %d", next)
	}
	if left := s.as(t, s.be2, "cyrus", `SYNCGET ANNOTATION ""`, "SYNCGET MAILBOXES (user.kim)"); strings.Contains(left, "murder-note") {
		t.Errorf("the journal is not empty, or kim has a note: %s", left)
	}
}
