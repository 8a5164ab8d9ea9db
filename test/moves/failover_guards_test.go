//go:build cyrus

package moves

import (
	"bytes"
	"os"
	"strings"
	"testing"

	"murder/test/cyrus"
	"murder/test/kit/harness"
)

// The backend replicates directly, and also from imapd itself. A user has left it, which the replica has missed.
func TestFailoverChecksBothServers(t *testing.T) {
	t.Parallel()
	s := returnSite{startPairSite(t, harness.Options{Coordinators: 1, Frontends: 1}, cyrus.Options{Users: []string{"kim", "lee"}, Backends: 3, NoPush: true,
		Conf: map[string][]string{"be1": replicateToBe2}})}
	s.ctl(t, "backend", "replica", "set", s.be1.Server, "--on", s.be2.Server)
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

// Only a frontend of 0.4.0 reaches the backend. It cannot connect on request, so its own probes count.
func TestOlderFrontendShowsThatAServerRuns(t *testing.T) {
	t.Parallel()
	s := startReturnSiteWith(t, harness.Releases[3].Programs(t), "kim")
	s.as(t, s.be1, "cyrus", "CREATE user.kim")
	s.replay(t)

	conf, err := os.ReadFile(s.Env("C1_CONFIG"))
	noError(t, err)
	unused := s.be1.Host[:strings.LastIndex(s.be1.Host, ".")] + ".99" // in the test's own network
	noError(t, os.WriteFile(s.Env("C1_CONFIG"), bytes.ReplaceAll(conf, []byte(s.be1.Host), []byte(unused)), 0o600))
	noError(t, s.Kill("c1"))
	noError(t, s.Kill("f1"))
	s.Use("c1", must[string](t)(harness.Binaries()))
	noError(t, s.StartAll([]string{"c1", "f1"}))
	s.deliver(t, "kim", "served", 250)

	s.refused(t, "still responds to f1", "backend", "fail-over", s.be1.Server, "--is-off", "--yes")
	s.failOver(t)
}
