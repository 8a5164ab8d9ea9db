//go:build cyrus

package moves

import (
	"testing"

	"murder/test/cyrus"
	"murder/test/kit/harness"
)

// The backend dies just after the frontend has stopped waiting for the replica, when the lag is still acceptable.
func TestAutomaticFailoverNeedsProtection(t *testing.T) {
	t.Parallel()
	requireBarriers(t)
	s := startAutoSite(t, harness.Options{Coordinators: 1, Frontends: 1}, cyrus.Options{Users: []string{"kim"}})
	pair, stopReplication := modeSite{s.relaySite}, s.detachReplication(t)
	s.as(t, s.be1, "cyrus", "CREATE user.kim")
	s.awaitReplicated(t)
	s.ctl(t, "backend", "replica", "sync", s.be1.Server, "prefer")
	pair.wantProtected(t, "first")

	stopReplication()
	s.awaitDelivery(t, "kim", "unprotected")
	s.be1.Kill()
	s.ctl(t, "backend", "replica", "auto", s.be1.Server, "--after", "2s")
	s.awaitDoctor(t, "it was not protected: frontend f1 has acknowledged mail that its replica may lack")
	s.wantUntouched(t)

	noError(t, s.be1.Start())
	s.awaitReplicated(t)
	pair.wantProtected(t, "protected")
	s.be1.Kill()
	s.awaitDelivery(t, "kim", "after")
	s.wantMail(t, "kim", "INBOX", "first", "unprotected", "protected", "after")
}
