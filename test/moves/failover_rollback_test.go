//go:build cyrus

package moves

import (
	"testing"

	"murder/test/cyrus"
	"murder/test/kit/harness"
)

// The replica has received a rename and a new owner of a name. It loses both in a restore, while its backend is dead.
func TestFailoverToARestoredReplica(t *testing.T) {
	t.Parallel()
	s := startAutoSite(t, harness.Options{Coordinators: 1, Frontends: 1}, cyrus.Options{Users: []string{"jane", "kim", "max", "maxine"}})
	for _, user := range []string{"jane", "kim", "max"} {
		s.as(t, s.be1, "cyrus", "CREATE user."+user)
		s.file(t, s.be1, user, "INBOX", "early")
	}
	s.awaitReplicated(t)
	noError(t, s.be2.Stop())
	image := must[cyrus.Volume](t)(s.be2.Snapshot(cyrus.AllData))
	noError(t, s.be2.Start())

	s.as(t, s.be1, "cyrus", "RENAME user.max user.maxine", "SETACL user.kim cyrus x", "DELETE user.kim")
	s.awaitReplicated(t)
	s.as(t, s.be1, "cyrus", "CREATE user.kim")
	s.awaitReplicated(t)

	s.be1.Kill()
	s.be2.Kill()
	noError(t, s.be2.Mount(image))
	noError(t, s.be2.Start())

	const rolledBack = "has older data than it had before"
	s.ctl(t, "backend", "replica", "auto", s.be1.Server, "--after", "1s")
	s.awaitDoctor(t, rolledBack)
	s.wantUntouched(t)

	s.refused(t, rolledBack, "backend", "fail-over", s.be1.Server, "--is-off", "--yes") // it exits with 1 for kim's missing inbox
	s.awaitDelivery(t, "jane", "new")
	s.wantMail(t, "jane", "INBOX", "early", "new")
	s.wantMail(t, "maxine", "INBOX", "early")
	s.wantNoAccess(t, "kim", "INBOX")
	s.deliver(t, "kim", "deferred", 451)
}
