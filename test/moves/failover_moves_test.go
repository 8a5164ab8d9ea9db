//go:build cyrus

package moves

import (
	"testing"

	"murder/cluster/moves/move"
	"murder/test/cyrus"
	"murder/test/kit/harness"
)

func TestMovesContinueAfterARejoin(t *testing.T) {
	t.Parallel()
	s := startRelaySite(t, harness.Options{Coordinators: 1, Frontends: 1, Args: []string{"--set", "move.settle=10s"}}, cyrus.Options{Backends: 3})
	be3 := s.rig.Node("be3")
	s.as(t, s.be1, "cyrus", "CREATE user.jane")
	s.as(t, be3, "cyrus", "CREATE user.lee")
	var plans []move.PlanStatus
	for user, to := range map[string]*cyrus.Node{"jane": be3, "lee": s.be1} {
		s.deliver(t, user, "early", 250)
		var p move.PlanStatus
		noError(t, s.MurderctlJSON(t.Context(), "c1", &p, "move", "user", user, "--to", to.Server, "--yes", "--detach"))
		s.ctl(t, "move", "pause", planID(p)) // within move.settle, so nothing is copied yet
		plans = append(plans, p)
	}
	s.awaitReplicated(t)

	s.be1.Kill()
	s.ctl(t, "backend", "fail-over", s.be1.Server, "--is-off", "--yes")
	s.refused(t, "has unfinished moves", "backend", "return", s.be1.Server, "--discard", "--yes")
	s.ctl(t, "backend", "return", s.be1.Server, "--yes", "--detach")
	pairAwait(t, "be1 starts", s.be1.Start) // its push fails until the return has begun
	s.ctl(t, "backend", "return", s.be1.Server, "--rejoin", "--yes")
	s.awaitReplicated(t)
	s.refused(t, "has unfinished moves", "backend", "switch-over", s.be2.Server, "--yes", "--now")
	s.refused(t, "has unfinished moves", "backend", "replica", "remove", s.be2.Server, "--yes")

	for _, plan := range plans {
		s.ctl(t, "move", "resume", planID(plan))
		s.finishMove(t, plan)
	}
	s.wantCopies(t, be3, "jane", "INBOX", 1, "early")
	s.wantCopies(t, s.be2, "lee", "INBOX", 1, "early")
	s.wantNoConflicts(t)

	s.ctl(t, "backend", "switch-over", s.be2.Server, "--yes", "--now")
	s.deliver(t, "lee", "late", 250)
	s.wantCopies(t, s.be1, "lee", "INBOX", 1, "early", "late")
}
