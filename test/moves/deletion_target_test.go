//go:build cyrus

package moves

import (
	"strings"
	"testing"

	"murder/cluster/moves/move"
	"murder/test/kit/safety"
)

// be3 is the replica of be2, to which users move from be1.
func TestSwitchToAReplicatedBackend(t *testing.T) {
	t.Parallel()
	s := startDeletionSite(t)
	s.logFor(t, s.be2, s.be3)
	s.declareAsync(t, s.be2.Server, s.be3.Server)
	stopFeed := s.feed(t, s.be2, s.be3)

	t.Run("a plain move waits for the replica", s.testPlainMoveWaits)
	t.Run("a failover restores no right", func(t *testing.T) { s.testFailoverInSwitch(t, stopFeed) })
}

// Without a copy before the switch, there would be nothing for the replica to receive.
func (s deletionSite) testPlainMoveWaits(t *testing.T) {
	u := s.user(t, s.be1)
	held := s.at(t, u, moment{link: fromCluster, text: "DEPTH infinity"}, func() { s.wantMessages(t, s.be3, u.Root(), 3) })
	s.await(t, s.begin(t, 1, u.Name, "--plain"), move.PlanDone)
	held.await(t)
	s.awaitCleanup(t, u.Name) // or its commands could fire the trigger of the next test
}

func (s deletionSite) testFailoverInSwitch(t *testing.T, stopFeed func()) {
	u := s.user(t, s.be1, "work")
	work := u.Root() + ".work"
	s.admin(t, s.be1, "SETACL "+work+" ida lr")
	var killed *trigger
	revoked := s.at(t, u, moment{link: fromCluster, text: "DEPTH infinity"}, func() { // during the hold
		stopFeed()
		s.admin(t, s.be1, "DELETEACL "+work+" ida")
		killed = s.at(t, u, moment{link: fromPeer, text: "MUPDATEPUSH", late: true}, s.be2.Kill)
	})
	plan := s.begin(t, 1, u.Name)
	revoked.await(t)
	killed.await(t)
	wantText(t, s.admin(t, s.be3, "GETACL "+work), " ida ")
	s.failOver(t, s.be2)
	s.await(t, plan, move.PlanDone)
	if acl := s.admin(t, s.be3, "GETACL "+work); strings.Contains(acl, " ida ") {
		t.Errorf(safety.Violation+"a revoked right is back: %s\n%s", acl, s.run(t, "mailbox", "history", work))
	}
	wantText(t, s.as(t, s.be3, u.Name, "STATUS INBOX.work (MESSAGES UIDNEXT)"), "MESSAGES 3 UIDNEXT 100004")
}

func TestForcedDiscardKeepsAnotherUsersFolder(t *testing.T) {
	t.Parallel()
	s := startDeletionSite(t, "reconcile.every=0s")
	u, other := s.user(t, s.be1), s.user(t, s.be2)
	sameID := " (MAILBOXID " + strings.Repeat("a", 24) + ")"
	s.admin(t, s.be2, "CREATE "+other.Root()+".work"+sameID, "LOCALCREATE "+u.Root(), "LOCALCREATE "+u.Root()+".old"+sameID)
	s.fill(t, s.be2, other, "INBOX.work", "work", 3)
	plan := s.begin(t, 1, u.Name)
	s.await(t, plan, move.PlanFailed)
	s.ctl(t, "retry", plan+".1", "--discard-copy", "--force")
	until(t, "the move ends", func() bool { p := s.plan(plan); return p.State == move.PlanFailed || p.State == move.PlanDone })
	s.wantFiles(t, s.be2, other, 6)
	wantText(t, s.plan(plan).Moves[0].Error, "same unique ID")
}
