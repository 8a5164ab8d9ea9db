//go:build cyrus

package moves

import (
	"strings"
	"testing"

	"murder/cluster/moves/move"
	"murder/fsm"
	"murder/test/kit/safety"
)

// The move ends and keeps its copy. In the map, that would be the mailbox of whoever gets the name next.
func TestCopyOfAUserDeletedDuringAMoveStaysOutOfTheMap(t *testing.T) {
	t.Parallel()
	s := startDeletionSite(t)
	u := s.user(t, s.be1, "work")
	tr := s.at(t, u, moment{step: fsm.MoveHolding}, func() { s.control(t, move.Pause, u) })
	plan := s.begin(t, 1, u.Name)
	tr.await(t)
	until(t, "the pause", func() bool { return s.plan(plan).Running == 0 })
	s.admin(t, s.be1, "SETACL "+u.Root()+" cyrus x", "DELETE "+u.Root())
	s.ctl(t, "resume", plan)
	until(t, "the end", func() bool { return s.plan(plan).Finished() })
	s.pushAndReconcile(t, s.be2)
	if list := s.run(t, "mailbox", "list"); strings.Contains(list, s.be2.Server) {
		t.Errorf(safety.Violation+"the deleted user is back:\n%s", list)
	}
	s.wantMessages(t, s.be2, u.Root(), 3)
}
