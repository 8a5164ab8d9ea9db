//go:build cyrus

package moves

import (
	"strings"
	"testing"

	"murder/test/cyrus"
	"murder/test/kit/harness"
)

func TestReplicationPassesAPurgedSharedMailboxOnRelease312(t *testing.T) {
	t.Parallel()
	cyrus.Require(t)
	cyrus.Release312.Require(t)
	s := startRelaySite(t, harness.Options{Coordinators: 1, Frontends: 1}, cyrus.Options{NoPush: true,
		Releases: map[string]cyrus.Release{"": cyrus.Release312}})
	list := func(n *cyrus.Node) string { return s.as(t, n, "cyrus", `LIST "" *`) }
	purge := func(n *cyrus.Node) {
		pairAwait(t, "cyr_expire purges the mailbox", func() error {
			must[string](t)(n.Exec("cyr_expire", "-D", "0s"))
			left := list(n)
			return pairCheck(!strings.Contains(left, "notices"), left)
		})
	}
	for _, name := range []string{"notices", "drafts", "plans"} {
		s.as(t, s.be1, "cyrus", "CREATE "+name, "SETACL "+name+" cyrus lrswipkxtea")
	}
	s.as(t, s.be1, "cyrus", "DELETE notices")
	s.awaitReplicated(t)

	purge(s.be1)
	s.awaitReplicated(t)
	wantText(t, strings.Join(s.be1.Log(), "\n"), "no tombstone for deleted mailbox DELETED.notices")
	wantText(t, list(s.be2), "DELETED.notices")

	// The same connection still replicates renames, and deletions without a delay.
	s.as(t, s.be1, "cyrus", "RENAME plans agenda", "LOCALDELETE drafts")
	s.awaitReplicated(t)
	if got := list(s.be2); !strings.Contains(got, "agenda") || strings.Contains(got, "plans") || strings.Contains(got, "drafts") {
		t.Errorf("the replica has:\n%s", got)
	}
	purge(s.be2)
}
