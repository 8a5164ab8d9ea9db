//go:build cyrus

package moves

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"

	"murder/internal/cyrusadmin"
	"murder/internal/cyrussync"
	"murder/internal/mbox"
)

// withID makes CREATE use a unique ID, as a Cyrus that repeats them does.
func withID(letter string) string { return " (MAILBOXID " + strings.Repeat(letter, 24) + ")" }

// The replica has refused the second inbox, so it seems to have that user under another name.
func TestReturnKeepsUsersWithOneInboxIDApart(t *testing.T) {
	t.Parallel()
	s := startReturnSite(t, "kim", "lee")
	s.as(t, s.be1, "cyrus", "CREATE user.kim"+withID("a"), "CREATE user.lee"+withID("a"), "CREATE user.lee.work")
	s.put(t, s.be1, "lee", "INBOX.work", "private")
	s.exec(t, s.be1, "sync_client", "-L", "-m", "user.kim")
	s.failOver(t)
	s.refused(t, "same unique ID", "backend", "return", s.be1.Server, "--yes")
	s.AwaitEqual(t)
	s.wantNoAccess(t, "kim", "INBOX.work")
	s.deliver(t, "lee", "later", 451)
}

// The successor is no longer there to be compared with.
func TestReturnFindsDuplicateIDsWithoutTheSuccessor(t *testing.T) {
	t.Parallel()
	s := startDeletionSite(t)
	s.logFor(t, s.be1, s.be2)
	s.declareAsync(t, s.be1.Server, s.be2.Server)
	u := s.user(t, s.be1)
	s.admin(t, s.be1, "CREATE "+u.Root()+".work"+withID("a"))
	s.replay(s.be1)
	other := s.user(t, s.be1)
	s.admin(t, s.be1, "CREATE "+other.Root()+".work"+withID("a"))
	s.fill(t, s.be1, other, "INBOX.work", "private", 1)
	s.be1.Kill()
	s.failOver(t, s.be1)
	s.moveAndPause(t, u, 2)()
	s.run(t, "backend", "remove", s.be2.Server, "--yes")
	config := s.cluster.Env("C1_CONFIG")
	text := string(must[[]byte](t)(os.ReadFile(config)))
	noError(t, os.WriteFile(config, []byte(strings.ReplaceAll(text, s.be2.Server, "other.rig.test")), 0o600))
	noError(t, s.cluster.Stop("c1"))
	noError(t, s.cluster.Start("c1"))
	s.run(t, "backend", "return", s.be1.Server, "--yes", "--detach")
	until(t, "the return", func() bool {
		return strings.Contains(s.run(t, "backend", "replica", "list", "-o", "json"), `"returned"`)
	})
	noError(t, s.be1.Start())
	s.refused(t, "user.m0", "backend", "return", s.be1.Server, "--yes")
	s.wantMessages(t, s.be3, u.Root()+".work", 0)
}

// The map has neither of the two folders on the fenced backend.
func TestDeleteCopyKeepsAnotherCopysFiles(t *testing.T) {
	t.Parallel()
	s := startReturnSite(t, "kim", "lee")
	s.as(t, s.be1, "cyrus", "CREATE user.kim", "CREATE user.lee")
	s.replay(t)
	s.as(t, s.be1, "cyrus", "CREATE user.kim.work"+withID("a"), "LOCALCREATE user.lee.work"+withID("a"))
	s.put(t, s.be1, "lee", "INBOX.work", "private")
	s.exec(t, s.be1, "sync_client", "-L", "-m", "user.kim.work")
	s.failOver(t)
	s.refused(t, ".work", "backend", "return", s.be1.Server, "--yes")
	s.refused(t, "same unique ID as user.lee.work", "mailbox", "delete-copy", "user.kim", "--at", s.be1.Server, "--yes")
	s.wantCopies(t, s.be1, "lee", "INBOX.work", 1, "private")
	s.ctl(t, "mailbox", "delete-copy", "user.kim", "--at", s.be1.Server, "--force", "--yes")
	t.Log(s.be1.Exec("reconstruct", "user.lee.work")) // Cyrus 3.6 exits with 1, but has created the files
	s.ctl(t, "mailbox", "delete-copy", "user.lee", "--at", s.be1.Server, "--force", "--yes")
}

// A move can wait a long time for its turn to switch.
func (s *copySite) testDuplicateBeforeSwitch(t *testing.T) {
	for user, order := range map[string][2]string{"a": {"user.a.own", "twin-a"}, "b": {"twin-b", "user.b.own"}} {
		root, p := s.small(t, user), s.open(t, s.be1, s.be2)
		s.run(t, s.be1, "cyrus", "CREATE "+order[0]+withID(user))
		noError(t, p.Prepare(t.Context(), root))
		copyAll(t, p, root)
		noError(t, p.CheckUnshared(t.Context()))
		s.run(t, s.be1, "cyrus", "CREATE "+order[1]+withID(user))
		if _, err := p.Snapshot(t.Context(), root, []mbox.Name{root + ".own"}); !errors.Is(err, duplicateIDError(t)) {
			t.Errorf("Snapshot after the creation of %s: %v", order[1], err)
		}
	}
}

// A restored mailbox list can have a duplicate that leaves no other sign.
func TestRestartExpiresAListing(t *testing.T) {
	t.Parallel()
	s := startCopySite(t, false)
	s.run(t, s.be1, "cyrus", "CREATE user.kim", "CREATE user.kim.own"+withID("k"))
	p, m := s.indexed(t)
	noError(t, p.Prepare(t.Context(), "user.kim")) // creates the folder for scripts before the listing
	for i := range 10 {                            // each adds two seconds to the listing's life
		s.run(t, s.be1, "cyrus", fmt.Sprint("CREATE filler", i))
	}
	index := &cyrussync.Index{Map: slowMap{m}, Dialer: p.Dialer}
	p.Index = index
	noError(t, p.Prepare(t.Context(), "user.kim"))
	own := must[cyrusadmin.Folder](t)(p.Source.Folder(t.Context(), "user.kim.own"))
	if !p.Source.HasSieveFolders() {
		t.Skip("each name has its own directory")
	}

	noError(t, s.be1.Restart())
	must[string](t)(s.be1.ExecInput("twin\t0 default anyone\tl\t>"+own.UniqueID+" 1 2 3 4 -\n", "ctl_mboxlist", "-u", "-L"))
	s.run(t, s.be1, "cyrus", "SETACL user.kim.own bob lr")

	p = s.open(t, s.be1, s.be2)
	p.Index = index
	if err := p.Prepare(t.Context(), "user.kim"); !errors.Is(err, cyrussync.ErrSharedFiles) {
		t.Errorf("after the restart: %v", err)
	}
}
