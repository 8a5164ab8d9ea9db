//go:build cyrus

package moves

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"murder/cluster/pairs/supervisor"
	"murder/test/cyrus"
	"murder/test/kit/harness"
)

const noWorkingReplica = " has no working replica"

func (s *relaySite) awaitRedundancy(t *testing.T) {
	t.Helper()
	pairAwait(t, "the problem ends", func() error {
		out, _ := s.Murderctl(t.Context(), s.at, "doctor", "-o", "json") // it exits with 1 for any problem
		return pairCheck(len(out) > 0 && !strings.Contains(string(out), noWorkingReplica), string(out))
	})
}

func TestLostRedundancyIsAProblem(t *testing.T) {
	t.Parallel()
	s := startRelaySite(t, harness.Options{Coordinators: 1, Frontends: 1}, cyrus.Options{NoPush: true, Users: []string{"kim"}})
	s.as(t, s.be1, "cyrus", "CREATE user.kim")
	s.file(t, s.be1, "kim", "INBOX", "first")
	failOver := func(from, to *cyrus.Node) {
		s.awaitReplicated(t)
		s.awaitRedundancy(t)
		from.Kill()
		s.ctl(t, "backend", "fail-over", from.Server, "--is-off", "--yes")
		s.wantDoctor(t, to.Server+noWorkingReplica, "murderctl backend return "+from.Server+" --rejoin")
	}

	s.be2.Kill()
	s.wantDoctor(t, s.be1.Server+noWorkingReplica)
	noError(t, s.be2.Start())

	failOver(s.be1, s.be2)
	if s.sum(t, `murder_backend_redundancy_lost{backend="be2.rig.test"}`, "c1") != 1 {
		t.Error("the metric is not 1")
	}
	noError(t, s.be1.Start())
	s.ctl(t, "backend", "return", s.be1.Server, "--rejoin", "--yes")

	failOver(s.be2, s.be1)
	noError(t, s.be2.Start())
	s.ctl(t, "backend", "return", s.be2.Server, "--discard", "--yes")
	s.wantDoctor(t, s.be1.Server+noWorkingReplica, "murderctl backend replica remove "+s.be1.Server)
	s.ctl(t, "backend", "replica", "remove", s.be1.Server, "--yes")
	s.awaitRedundancy(t)

	// The inbox now has one message, and the UID gaps of two failovers.
	noError(t, s.be1.Extend(s.imapdConf, ""))
	noError(t, s.be1.Restart())
	s.declareAsync(t, s.be1.Server, s.be2.Server)
	s.awaitLag(t, "an empty replica lacks one message", func(l supervisor.Lag) bool { return l.Messages == 1 })
}

func TestReplicaWithAFailingSpool(t *testing.T) {
	t.Parallel()
	s := startRelaySite(t, harness.Options{Coordinators: 1, Frontends: 1}, cyrus.Options{NoPush: true, Users: []string{"kim"}})
	s.as(t, s.be1, "cyrus", "CREATE user.kim", "CREATE user.kim.Work")
	s.file(t, s.be1, "kim", "INBOX", "first")

	for _, c := range []struct{ id, dir, advice string }{
		{"full", "spool/sync.", "free space on partition default"},
		{"lost", "spool", "mount partition default"},
	} {
		s.awaitReplicated(t)
		dir := filepath.Join(s.be2.Dir(), c.dir)
		noError(t, os.Rename(dir, dir+".away"))
		noError(t, os.Mkdir(dir, 0o555))
		s.file(t, s.be1, "kim", "INBOX", c.id)

		s.awaitLag(t, "Cyrus's reply is reported", func(l supervisor.Lag) bool { return strings.Contains(l.SpoolError, "Cyrus: ") })
		s.wantDoctor(t, s.be1.Server+noWorkingReplica+": the spool of "+s.be2.Server, c.advice)
		if text := s.checked(t, s.be1); !strings.Contains(text, c.advice) || strings.Contains(text, "sync_client") {
			t.Errorf("want advice on the spool only:\n%s", text)
		}

		noError(t, os.Remove(dir))
		noError(t, os.Rename(dir+".away", dir))
		s.awaitReplicated(t)
		s.awaitRedundancy(t)
		s.wantCopies(t, s.be2, "kim", "INBOX", 1, c.id)
	}
}
