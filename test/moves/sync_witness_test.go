//go:build cyrus

package moves

import (
	"fmt"
	"strings"
	"testing"

	"murder/cluster/pairs/pairstatus"
	"murder/test/cyrus"
	"murder/test/kit/harness"
)

// startWitnessedPair has a pair with prefer and automatic failover, three coordinators, and the replica's agent a2.
func startWitnessedPair(t *testing.T) (autoSite, modeSite) {
	t.Helper()
	requireBarriers(t)
	s := startAutoSite(t, harness.Options{Coordinators: 3, Frontends: 1}, cyrus.Options{NoPush: true, Users: []string{"kim"}})
	s.as(t, s.be1, "cyrus", "CREATE user.kim")
	noError(t, s.Join(t.Context(), "a2", "agent", s.be2.Host, fmt.Sprintf("[mupdate]\nlisten = [%q]\n", s.be2.Addr(3906))))
	s.ctl(t, "node", "backends", "a2", s.be2.Server)
	s.awaitReplicated(t)
	s.ctl(t, "backend", "replica", "auto", s.be1.Server, "--after", "2s")
	s.ctl(t, "backend", "replica", "sync", s.be1.Server, "prefer")

	pair := modeSite{s.relaySite}
	pair.wantProtected(t, "first")
	return s, pair
}

func (s autoSite) loseQuorum(t *testing.T) {
	t.Helper()
	noError(t, s.Kill("c2"))
	noError(t, s.Kill("c3"))
	s.awaitPort(t, s.Addr("c1", "csync"), false)
}

// Raft still says that the pair is protected when the backend dies.
func TestWitnessKnowsOfMailWithoutAQuorum(t *testing.T) {
	t.Parallel()
	s, pair := startWitnessedPair(t)
	s.loseQuorum(t)
	s.deliver(t, "kim", "leaderless", 250)

	s.be1.Kill()
	noError(t, s.Kill("a2"))
	noError(t, s.StartAll([]string{"c2", "c3"}))
	s.awaitDoctor(t, "does not fail over automatically: it is not known whether acknowledged mail is missing: its replica's agent a2")
	noError(t, s.Start("a2"))
	s.awaitStatusText(t, "1 message was acknowledged with one copy")
	s.wantUntouched(t)

	s.ctl(t, "backend", "replica", "auto", s.be1.Server, "--off")
	noError(t, s.be1.Start())
	pair.awaitSync(t, s.be1, "protected")
	s.wantCopies(t, s.be2, "kim", "INBOX", 1, "leaderless")
}

func TestMailWaitsWithoutQuorumAndWitness(t *testing.T) {
	t.Parallel()
	s, pair := startWitnessedPair(t)
	noError(t, s.Kill("a2"))
	s.loseQuorum(t)
	s.deliver(t, "kim", "first", 451) // it is stored unless the frontend has already noticed the outage
	s.deliver(t, "kim", "refused", 451)
	s.wantCopies(t, s.be1, "kim", "INBOX", 0, "refused")

	// Nothing was acknowledged, so the pair is still protected, and needs no comparison before it fails over.
	s.be1.Kill()
	noError(t, s.StartAll([]string{"a2", "c2", "c3"}))
	s.status(t, s.be1, "it has failed over", func(st pairstatus.Status) bool { return st.State == pairstatus.StateReturned })
	s.awaitStatusText(t, nothingLost)

	noError(t, s.be1.Start())
	pair.awaitSync(t, s.be2, "protected")
	if out := s.ctl(t, "events", "--kind", "backend"); strings.Contains(out, "may have lost") {
		t.Error(out)
	}
}

// Without automatic failover and without an agent, only the frontend knows of its mail.
func TestRemovedFrontendLeavesDoubt(t *testing.T) {
	t.Parallel()
	s, _ := startAutoPair(t, "prefer")
	noError(t, s.Kill("c1"))
	s.deliver(t, "kim", "noted", 250)

	noError(t, s.Kill("f1"))
	s.be1.Kill()
	noError(t, s.Start("c1"))
	s.awaitStatusText(t, "It is not known whether acknowledged mail is missing: frontend f1 does not respond")
	s.ctl(t, "node", "remove", "f1", "--yes")
	s.awaitStatusText(t, "The pair was not protected: frontend f1 was removed")
}
