//go:build cyrus

package moves

import (
	"testing"
	"time"

	"murder/test/cyrus"
	"murder/test/kit/harness"
)

// A user with a folder is deleted, and the name is used again. Cyrus 3.2 gives the new inbox the unique ID of the old one.
func TestReturnKeepsOwnersApartOnRelease32(t *testing.T) {
	t.Parallel()
	cyrus.Release32.Require(t)
	s := returnSite{startPairSite(t, harness.Options{Coordinators: 1, Frontends: 1}, cyrus.Options{Users: []string{"kim"}, NoPush: true,
		Releases: map[string]cyrus.Release{"": cyrus.Release32},
		Conf:     map[string][]string{"": append([]string{"delete_mode: immediate"}, replicateToBe2[2:]...), "be1": replicateToBe2[:2]}})}
	s.declareAsync(t, s.be1.Server, s.be2.Server)
	s.as(t, s.be1, "cyrus", "CREATE user.kim", "CREATE user.kim.Sent", "CREATE user.lee")
	s.put(t, s.be1, "kim", "INBOX", "earlier")
	s.replay(t)
	validity := int64(s.statusItem(t, s.be1, "kim", "INBOX", "UIDVALIDITY"))
	pairAwait(t, "the next UIDVALIDITY differs", func() error { // it is the time in seconds
		return pairCheck(time.Now().Unix() > validity, "the same second")
	})
	s.as(t, s.be1, "cyrus", "SETACL user.kim cyrus x", "DELETE user.kim", "CREATE user.kim")
	s.put(t, s.be1, "kim", "INBOX", "later")
	s.be1.Kill()
	s.refused(t, "will stay unavailable", "backend", "fail-over", s.be1.Server, "--is-off", "--yes")

	noError(t, s.be1.Start())
	const earlier = "DELETED.user.kim.7FFFF000"
	s.refused(t, "first delete "+earlier+" on be2.rig.test with cyradm", "backend", "return", s.be1.Server, "--yes")
	s.AwaitEqual(t)
	s.wantNoAccess(t, "kim", "INBOX")

	s.as(t, s.be2, "cyrus", "SETACL "+earlier+" cyrus x", "DELETE "+earlier)
	s.ctl(t, "backend", "return", s.be1.Server, "--yes")
	s.AwaitEqual(t)
	s.wantMail(t, "kim", "INBOX", "later")
}
