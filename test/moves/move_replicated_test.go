//go:build cyrus

package moves

import (
	"strings"
	"testing"

	"murder/cluster/moves/move"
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

// The source drops the user at the switch, so mail that came after the copy must be on the target's replica before it.
func TestMoveToASynchronousPair(t *testing.T) {
	t.Parallel()
	requireBarriers(t)
	s := startRelaySite(t, harness.Options{Coordinators: 1, Frontends: 2, Args: []string{"--set", "move.retry_delay=1s"}},
		cyrus.Options{Backends: 3, Users: []string{"jane"}})
	source := s.rig.Node("be3")
	s.as(t, source, "cyrus", "CREATE user.jane")
	s.ctl(t, "backend", "replica", "sync", s.be1.Server, "require")

	noError(t, s.Pause("f2")) // the hold waits for it
	var plan move.PlanStatus
	noError(t, s.MurderctlJSON(t.Context(), "c1", &plan, "move", "user", "jane", "--to", s.be1.Server, "--yes", "--detach"))
	s.awaitMove(t, plan, "the user is held", func(m move.Status) bool { return m.Step == "holding" })
	s.file(t, source, "jane", "INBOX", "latest")
	noError(t, s.be2.Stop())
	noError(t, s.Resume("f2"))
	s.awaitMove(t, plan, "it waits for the replica", func(m move.Status) bool { return strings.Contains(m.Error, "waiting for a replica") })
	s.wantCopies(t, source, "jane", "INBOX", 1, "latest")
	s.deliver(t, "jane", "released", 250)

	noError(t, s.be2.Start())
	s.finishMove(t, plan)
	s.wantCopies(t, s.be2, "jane", "INBOX", 1, "latest", "released")
}
