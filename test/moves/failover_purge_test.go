//go:build cyrus

package moves

import (
	"strings"
	"testing"

	"murder/test/cyrus"
	"murder/test/kit/harness"
)

// A sync_client that starts after a discard leaves the successor's deleted folders alone. Cyrus 3.2 with conversations would
// purge them, so there the copy is kept until conversations are off.
func TestDiscardKeepsTheSuccessorsDeletedFolders(t *testing.T) {
	t.Parallel()
	s := returnSite{startPairSite(t, harness.Options{Coordinators: 1, Frontends: 1}, cyrus.Options{Users: []string{"kim", "lee"}, NoPush: true,
		Conf: map[string][]string{"": replicateToBe2[2:], "be1": replicateToBe2[:2]}})}
	configure := func(line string) {
		noError(t, s.be1.Stop())
		noError(t, s.be1.Configure(line))
		noError(t, s.be1.Start())
	}
	configure("conversations: yes")
	s.declareAsync(t, s.be1.Server, s.be2.Server)
	s.as(t, s.be1, "cyrus", "CREATE user.kim", "CREATE user.kim.old", "CREATE user.lee")
	s.put(t, s.be1, "kim", "INBOX.old", "kim")
	s.put(t, s.be1, "lee", "INBOX", "lee")
	s.as(t, s.be1, "kim", "DELETE INBOX.old")
	s.as(t, s.be1, "cyrus", "SETACL user.lee cyrus x", "DELETE user.lee") // no backend has this user in use
	s.replay(t)
	s.failOver(t)
	wantDeletedFolders := func() {
		t.Helper()
		if got := s.as(t, s.be2, "cyrus", `LIST "" DELETED.*`); !strings.Contains(got, "DELETED.user.kim.old.") || !strings.Contains(got, "DELETED.user.lee.") {
			t.Fatalf("be2 should have the deleted folders of kim and lee:\n%s", got)
		}
	}
	wantDeletedFolders()

	discard := []string{"backend", "return", s.be1.Server, "--discard", "--yes"}
	if !cyrus.AtLeast(t, 3, 4) {
		s.refused(t, "set conversations: no on "+s.be1.Server, discard...)
		s.replay(t)
		wantDeletedFolders()
		configure("conversations: no")
	}
	s.ctl(t, discard...)
	if left := s.as(t, s.be1, "cyrus", `LIST "" *`); left != "" {
		t.Errorf("after the discard be1 has:\n%s", left)
	}
	s.replay(t)
	wantDeletedFolders()
}
