//go:build cyrus

package moves

import (
	"testing"

	"murder/test/cyrus"
	"murder/test/kit/harness"
)

func TestSyncRefusesAnOldRelease(t *testing.T) {
	t.Parallel()
	cyrus.Release32.Require(t)
	s := startRelaySite(t, harness.Options{Coordinators: 1, Frontends: 1},
		cyrus.Options{NoPush: true, Releases: map[string]cyrus.Release{"": cyrus.Release32}})
	s.refused(t, "needs Cyrus 3.4 or later", "backend", "replica", "sync", s.be1.Server, "prefer")
}
