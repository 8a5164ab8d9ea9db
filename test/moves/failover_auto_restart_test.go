//go:build cyrus

package moves

import (
	"testing"

	"murder/cluster/pairs/failover"
	"murder/internal/mbox"
	"murder/test/cyrus"
	"murder/test/kit/harness"
)

func TestPlannedRestartCausesNoFailover(t *testing.T) {
	t.Parallel()
	requireBarriers(t)
	s := startAutoSite(t, harness.Options{Coordinators: 1, Frontends: 1}, cyrus.Options{NoPush: true, Users: []string{"kim"}})
	pair := modeSite{s.relaySite}
	s.as(t, s.be1, "cyrus", "CREATE user.kim")
	pair.useAgent(t, s.be1, "a1")
	s.awaitReplicated(t)
	s.ctl(t, "backend", "replica", "sync", s.be1.Server, "prefer")
	pair.wantProtected(t, "first")
	s.ctl(t, "backend", "replica", "auto", s.be1.Server, "--after", "2s")

	agent, err := s.Admin("a1")
	noError(t, err)
	defer agent.Close()
	_, err = failover.ExpectRestart.Call(t.Context(), agent, failover.Restart{Backend: mbox.Server(s.be1.Server), Seconds: 3600})
	noError(t, err)

	s.be1.Kill()
	s.awaitDoctor(t, "backend join is restarting Cyrus")
	s.wantUntouched(t)

	// The host dies during the restart.
	noError(t, s.Pause("a1"))
	s.awaitDelivery(t, "kim", "after")
	noError(t, s.Resume("a1"))
	s.wantMail(t, "kim", "INBOX", "first", "after")
}
