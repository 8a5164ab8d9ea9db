//go:build cyrus

package moves

import (
	"testing"

	"murder/test/cyrus"
	"murder/test/kit/harness"
)

// The backend replicates directly, and also from imapd itself. A user has left it, which the replica has missed.
func TestFailoverChecksBothServers(t *testing.T) {
	t.Parallel()
	s := returnSite{startPairSite(t, harness.Options{Coordinators: 1, Frontends: 1}, cyrus.Options{Users: []string{"kim", "lee"}, Backends: 3, NoPush: true,
		Conf: map[string][]string{"be1": replicateToBe2}})}
	s.declareAsync(t, s.be1.Server, s.be2.Server)
	s.as(t, s.be1, "cyrus", "CREATE user.kim", "CREATE user.lee", "CREATE user.lee.work")
	s.put(t, s.be1, "lee", "INBOX.work", "early")
	s.replay(t)
	s.as(t, s.be1, "cyrus", "XFER user.lee be3.rig.test")
	s.be1.Kill()

	reconfigure := func(n *cyrus.Node, lines string) {
		n.Kill()
		noError(t, n.Extend(lines, ""))
		noError(t, n.Start())
	}
	reconfigure(s.be2, "readonly: yes\n")
	s.refused(t, "remove readonly and replicaonly", "backend", "fail-over", s.be1.Server, "--is-off", "--yes")
	reconfigure(s.be2, "")
	s.ctl(t, "backend", "fail-over", s.be1.Server, "--is-off", "--yes")
	s.reconcile(t, s.be2)
	s.wantNoConflicts(t)
	s.wantCopies(t, s.be2, "lee", "INBOX.work", 1, "early")
	s.wantMail(t, "lee", "INBOX.work", "early")

	s.refused(t, "replicates directly", "backend", "return", s.be1.Server)
	reconfigure(s.be1, "sync_rightnow_channel: \"\"\n")
	s.refused(t, "sync_rightnow_channel", "backend", "return", s.be1.Server, "--yes")
	reconfigure(s.be1, "")
	wantIn(t, s.ctl(t, "backend", "return", s.be1.Server, "--rejoin", "--yes"), "return done")
	wantIn(t, s.ctl(t, "backend", "replica", "list", "-o", "plain"), s.be2.Server+"\tactive\t"+s.be1.Server)
}
