//go:build cyrus

package moves

import (
	"testing"

	"murder/cluster/backends/move"
	"murder/test/cyrus"
	"murder/test/kit/harness"
)

// A move deletes shared mailboxes, at least its test mailbox. On this release, that can stop sync_client permanently.
func TestReplicationSurvivesMovesOnRelease312(t *testing.T) {
	t.Parallel()
	cyrus.Release312.Require(t)
	s := startRelaySite(t, harness.Options{Coordinators: 1, Frontends: 1, Args: []string{"--set", "move.keep=1s"}},
		cyrus.Options{Backends: 3, Releases: map[string]cyrus.Release{"": cyrus.Release312}})
	s.as(t, s.be1, "cyrus", "CREATE user.jane", "CREATE notices")
	s.deliver(t, "jane", "early", 250)
	s.awaitReplicated(t)

	for _, to := range []*cyrus.Node{s.rig.Node("be3"), s.be1} {
		for _, what := range [][2]string{{"user", "jane"}, {"mailbox", "notices"}} {
			var plan move.PlanStatus
			noError(t, s.MurderctlJSON(t.Context(), "c1", &plan, "move", what[0], what[1], "--to", to.Server, "--yes", "--detach"))
			s.finishMove(t, plan)
			s.awaitReplicated(t)
		}
	}
	s.wantCopies(t, s.be2, "jane", "INBOX", 1, "early")
}
