//go:build cyrus

package moves

import (
	"slices"
	"strings"
	"testing"

	"murder/cluster/pairs/failover"
	"murder/cluster/pairs/pairstatus"
	"murder/test/cyrus"
	"murder/test/kit/harness"
)

// startDefaultSite has a pair that was only declared, and the user kim.
func startDefaultSite(t *testing.T, h harness.Options) modeSite {
	requireBarriers(t)
	s := modeSite{startDeclaredSite(t, h, cyrus.Options{NoPush: true, Users: []string{"kim"}},
		func(s *pairSite, t testing.TB, backend, replica string) string {
			return s.ctl(t, "backend", "replica", "set", backend, "--on", replica)
		})}
	s.as(t, s.be1, "cyrus", "CREATE user.kim")
	return s
}

// awaitPair waits until a backend has a replica, and its status is as wanted.
func (s *pairSite) awaitPair(t *testing.T, n *cyrus.Node, what string, wanted func(pairstatus.Status) bool) {
	t.Helper()
	pairAwait(t, n.Name+" "+what, func() error {
		list, _ := pairGet(t, s, failover.ListPairs)
		return pairCheck(slices.ContainsFunc(list, func(st pairstatus.Status) bool {
			return st.Backend == n.Server && st.State == pairstatus.StateActive && st.Replica != "" && wanted(st)
		}), list)
	})
}

func staysOff(st pairstatus.Status) bool {
	return st.Sync == "" && !st.SyncPending && st.AutoSeconds == 0
}

func TestNewPairIsProtectedAndFailsOver(t *testing.T) {
	t.Parallel()
	s := startDefaultSite(t, harness.Options{Coordinators: 1, Frontends: 1})
	s.wantProtected(t, "first")
	wantText(t, s.ctl(t, "events", "--kind", "backend"), "has the default mode of replication, prefer")

	s.be1.Kill()
	pairAwait(t, "be2 has the users", func() error {
		reply, err := pairDeliver(s.Addr("f1", "lmtp"), "kim", "second")
		return pairCheck(err == nil && reply.Code == 250, reply)
	})
	s.wantCopies(t, s.be2, "kim", "INBOX", 1, "first")

	noError(t, s.be1.Start())
	s.awaitPair(t, s.be2, "is protected", func(st pairstatus.Status) bool { return st.Protected && st.AutoSeconds == 20 })
}

func TestOffFollowsThePair(t *testing.T) {
	t.Parallel()
	s := startDefaultSite(t, harness.Options{Coordinators: 1, Frontends: 1})
	s.awaitSync(t, s.be1, "protected")
	wantText(t, s.ctl(t, "backend", "replica", "sync", s.be1.Server, "off"), "fails over only on your command")

	// The replica is new, so its own record does not have the choice.
	s.ctl(t, "backend", "replica", "remove", s.be1.Server, "--yes")
	wantText(t, s.ctl(t, "backend", "replica", "set", s.be1.Server, "--on", s.be2.Server), "keeps its mode of replication, off")
	s.awaitReplicated(t)
	s.awaitPair(t, s.be1, "stays off", staysOff)

	s.ctl(t, "backend", "switch-over", s.be1.Server, "--now", "--yes")
	s.awaitReplicated(t)
	s.awaitPair(t, s.be2, "stays off", staysOff)
}

func TestPairIsProtectedOnceItCanBe(t *testing.T) {
	t.Parallel()
	requireBarriers(t)
	var relayed string
	s := modeSite{startDeclaredSite(t, harness.Options{Coordinators: 1, Frontends: 1}, cyrus.Options{NoPush: true, Users: []string{"kim"}},
		func(s *pairSite, t testing.TB, backend, replica string) string {
			_, printed, _ := strings.Cut(s.ctl(t, "backend", "replica", "set", backend, "--on", replica), "# imapd.conf\n")
			relayed, printed, _ = strings.Cut(printed, "# cyrus.conf\n")
			return "# imapd.conf\n" + strings.Join(replicateToBe2, "\n") + "\n# cyrus.conf\n" + printed
		})}
	s.as(t, s.be1, "cyrus", "CREATE user.kim")
	s.wantDoctor(t, "be1.rig.test cannot replicate synchronously: it does not replicate through the relay", "replica sync be1.rig.test off")
	s.awaitPair(t, s.be1, "waits", func(st pairstatus.Status) bool { return st.SyncPending && st.AutoSeconds == 0 })

	for _, n := range []*cyrus.Node{s.be2, s.be1} {
		noError(t, n.Extend(relayed, s.cyrusConf))
		noError(t, n.Restart())
	}
	s.wantProtected(t, "first")
}

// TestRollingUpgradeOfTwoPairs has a pair without that choice.
func TestFinalizationKeepsAChosenOff(t *testing.T) {
	t.Parallel()
	s := upgradingSite{modeSite: startDefaultSite(t, harness.Options{Bin: harness.Latest().Programs(t), Frontends: 1}), programs: must[string](t)(harness.Binaries())}
	upgrade := func(id string) {
		noError(t, s.Stop(id))
		s.Use(id, s.programs)
		noError(t, s.Launch(id))
	}

	upgrade("c1") // the other nodes still run the release
	pairAwait(t, "c1 stores the choice", s.runner(t, "backend", "replica", "sync", s.be1.Server, "off"))
	s.run(t, "cluster", "verify")
	for _, id := range s.Nodes() {
		upgrade(id)
	}

	var plan []byte
	pairAwait(t, "the upgrade can be finalized", func() error {
		plan, _ = s.command(t, "cluster", "finalize", "--plan").CombinedOutput()
		return pairCheck(strings.Contains(string(plan), "from 7 to 8"), string(plan))
	})
	if strings.Contains(string(plan), willBeSynchronous) {
		t.Errorf("the plan:\n%s", plan)
	}
	s.awaitReplicated(t)
	s.awaitPair(t, s.be1, "is still off", staysOff)

	s.run(t, "cluster", "finalize", "--yes")
	s.awaitPair(t, s.be1, "stays off", staysOff)
}

func (s upgradingSite) runner(t *testing.T, args ...string) func() error {
	return func() error {
		out, err := s.command(t, args...).CombinedOutput()
		return pairCheck(err == nil, string(out))
	}
}
