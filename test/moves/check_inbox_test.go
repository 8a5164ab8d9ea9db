//go:build cyrus

package moves

import (
	"testing"

	"murder/test/cyrus"
	"murder/test/kit/harness"
)

// Without idled, the check's inbox exists for long enough to be replicated. It must not stay on the replica, or stop replication.
func TestCheckLeavesNoInboxOnAReplica(t *testing.T) {
	t.Parallel()
	s := startRelaySite(t, harness.Options{Coordinators: 1, Frontends: 1}, cyrus.Options{NoPush: true})
	s.awaitChecked(t, "ok idled")
	misconfigure(t, s.be1, "cyrus.conf", "idled", "")
	s.awaitReplicated(t)
	s.awaitChecked(t, "notice idled")
	s.awaitReplicated(t)

	for _, n := range s.rig.Backends() {
		c, err := n.IMAP("cyrus")
		noError(t, err)
		defer c.Close()
		if names, err := c.List("*murder-check*"); err != nil || len(names) > 0 {
			t.Errorf("%s has %q, %v", n.Name, names, err)
		}
	}
}
