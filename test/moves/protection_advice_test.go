//go:build cyrus

package moves

import (
	"strings"
	"testing"

	"murder/cluster/pairs/failover"
	"murder/test/cyrus"
	"murder/test/kit/harness"
)

// After the failover, the leader has no measurement, like one that has just been elected.
func (s modeSite) testAdviceAfterFailover(t *testing.T) {
	pairAwait(t, "be1 is no longer measured", func() error {
		list, _ := pairGet(t, s.pairSite, failover.ListPairs)
		return pairCheck(len(list) > 0 && list[0].Lag == nil, list)
	})
	s.refused(t, nothingMissing, "backend", "fail-over", s.be1.Server, "--is-off")

	off, remove := "backend replica sync "+s.be2.Server+" off", "backend replica remove "+s.be2.Server
	s.wantDoctor(t, off+", then murderctl "+remove)
	s.refused(t, off, strings.Fields(remove+" --yes")...)
	wantText(t, s.ctl(t, "backend", "replica", "sync", s.be2.Server, "prefer"), "is not protected now: it has replaced "+s.be1.Server)

	s.ctl(t, strings.Fields(off)...)
	s.ctl(t, strings.Fields(remove+" --yes")...)
	pairAwait(t, "mail is accepted", func() error {
		reply, err := pairDeliver(s.Addr("f1", "lmtp"), "kim", "alone")
		return pairCheck(err == nil && reply.Code == 250, reply)
	})
}

func TestOldReleaseAsASynchronousReplica(t *testing.T) {
	t.Parallel()
	requireBarriers(t)
	cyrus.Release32.Require(t)
	s := startRelaySite(t, harness.Options{Coordinators: 1, Frontends: 1},
		cyrus.Options{Backends: 3, NoPush: true, Releases: map[string]cyrus.Release{"be3": cyrus.Release32}})
	backend, old := s.be1.Server, s.rig.Node("be3")
	tooOld := "needs Cyrus 3.4 or later, but " + old.Server + " has 3.2."

	s.ctl(t, "backend", "replica", "sync", backend, "require")
	wantText(t, s.ctl(t, "backend", "replica", "remove", backend, "--yes"), "has no replica now, and defers all mail")
	s.refused(t, tooOld, "backend", "replica", "set", backend, "--on", old.Server)

	noError(t, old.Stop())
	wantText(t, s.ctl(t, "backend", "replica", "set", backend, "--on", old.Server), "the version of "+old.Server+" cannot be read")
	noError(t, old.Extend(s.imapdConf, s.cyrusConf))
	noError(t, old.Start())
	s.refused(t, tooOld, "backend", "switch-over", backend)
	s.refused(t, "Until you upgrade it, require defers all its mail", "backend", "fail-over", backend)

	s.ctl(t, "backend", "replica", "sync", backend, "off")
	s.refused(t, tooOld, "backend", "replica", "sync", backend, "prefer")
}

func TestSwitchoverToANewerSeriesIsRefused(t *testing.T) {
	t.Parallel()
	cyrus.Release36.Require(t)
	cyrus.Release310.Require(t)
	s := startRelaySite(t, harness.Options{Coordinators: 1, Frontends: 1},
		cyrus.Options{Backends: 2, NoPush: true, Releases: map[string]cyrus.Release{"be1": cyrus.Release36, "be2": cyrus.Release310}})
	s.refused(t, "upgrade "+s.be1.Server+" first", "backend", "switch-over", s.be1.Server, "--yes")
}

// requireBarriers skips a test of synchronous replication if the default release has none.
func requireBarriers(t testing.TB) {
	t.Helper()
	cyrus.Require(t)
	if !cyrus.AtLeast(t, 3, 4) {
		t.Skip("synchronous replication needs Cyrus 3.4 or later")
	}
}
