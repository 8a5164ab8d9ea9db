//go:build cyrus

package moves

import (
	"testing"

	"murder/cluster/moves/move"
)

// The user is newer than the last run of sync_client, so the replica has copies of other users only.
func TestMoveToAnUndeclaredReplica(t *testing.T) {
	t.Parallel()
	s := startDeletionSite(t)
	s.logFor(t, s.be1, s.be2)
	older := s.user(t, s.be1)
	s.replay(s.be1)
	u := s.user(t, s.be1, "work")
	s.refused(t, "check that no sync_host", "move", "user", u.Name, "--to", "be2")

	plan := s.begin(t, 1, u.Name)
	until(t, "the move ends", func() bool { p := s.plan(plan); return p.State == move.PlanFailed || p.State == move.PlanDone })
	if s.plan(plan).State == move.PlanDone {
		s.replay(s.be1)
		s.wantMessages(t, s.be2, u.Root(), 3)
		t.Fatal("the move was accepted")
	}
	failure := s.plan(plan).Moves[0].Error
	wantText(t, failure, "has a copy of "+older.Root())
	wantNoDestructiveAdvice(t, failure)
	wantText(t, s.plan(plan).Moves[0].Next, "murderctl move retry "+plan+".1 --sync-log-cleared")

	s.configure(t, s.be1, "sync_log: no")
	s.ctl(t, "retry", plan, "--sync-log-cleared")
	s.await(t, plan, move.PlanDone)
	s.replay(s.be1)
	s.wantMessages(t, s.be2, u.Root()+".work", 3)

	s.await(t, s.begin(t, 1, s.user(t, s.be1).Name), move.PlanDone) // one confirmation is enough
}
