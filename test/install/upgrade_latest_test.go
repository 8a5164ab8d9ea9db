//go:build cyrus

package install

import (
	"strings"
	"testing"

	"murder/test/kit/harness"
)

// A site with agents and a synchronous pair is installed from the packages and the manual of the latest release.
// Under load, it is upgraded as today's manual says, finalized, and switched over. Both servers must have all mail.
func TestUpgradeFromRelease(t *testing.T) {
	s := &upgradeSite{site: newSite(t), from: harness.Latest(), g: newGuide(t, "../..")}
	s.step("packages and machines", s.prepare)
	s.step("installation of "+s.from.Commit, func() {
		s.installWithAgent()
		s.joinReplica()
	})

	s.step("upgrade under load", s.upgrade)
	s.step("a downgraded frontend", func() {
		s.restartFrontend(s.released, s.from.Commit)
		s.frontend.until("It works.", s.read, password)
		s.restartFrontend(s.current, currentVersion)
	})

	mail := startTraffic(s.frontend, "127.0.0.1")
	s.step("finalization, and the conversion to lanes", s.finalizeWithBacklog)
	s.step("a switchover", s.switchOver)
	s.replica.until("replicating in lanes", "journalctl -u murder-sync-watch")
	mail.finish(s.backend, s.replica)
	s.frontend.until("It works.", s.read, password)
	s.c[0].until("", "murderctl cluster verify")
}

// finalizeWithBacklog stops Cyrus's sync_client first, so that only the lanes can replicate what waits in its log.
func (s *upgradeSite) finalizeWithBacklog() {
	const lapses = `murderctl events --since 1h | grep -E 'is not protected|is being compared' || true`
	s.c[0].until(protected, "murderctl backend replica list")
	before := s.c[0].run(lapses)

	s.backend.run("kill -STOP $(pidof sync_client); until [ -s /var/lib/cyrus/sync/log ]; do sleep 0.1; done")
	s.finalize()
	s.backend.until("replicating in lanes", "journalctl -u murder-sync-watch")

	s.c[0].succeeds("murderctl backend replica list", protected)
	if after := s.c[0].run(lapses); strings.Count(after, "\n") > strings.Count(before, "\n") {
		s.t.Errorf("the pair has not stayed protected:\n%s", after)
	}
}

func (s *upgradeSite) installWithAgent() {
	packages := s.old.take("guides/install.md", "Install the packages")
	for _, m := range s.nodes() {
		m.copyTo(s.released)
		m.run(packages)
	}

	startCoordinators(s.old, [3]*machine(s.c))
	startFrontend(s.old, s.c[0], s.frontend)
	joinFirstBackend(s.old, s.c[0], s.backend, s.released)
	s.read = firstMail(s.old, s.c[0], s.frontend)
}

func (s *upgradeSite) joinReplica() {
	next := s.old.steps("guides/replicas.md", "Set up a replica")
	invitation := s.c[0].until("", next())

	add := newGuide(s.t, s.old.tree).steps("guides/backends.md", "Add a backend")
	_, packages, join := add(), add(), strings.TrimSpace(add())
	s.replica.copyTo(s.released)
	s.replica.run(packages)
	s.replica.succeeds(withToken(join, invitation)+" --yes", "problems: 0")
	s.backend.succeeds(next(), "problems: 0")

	s.c[0].until("", "murderctl backend replica sync be1.example.org prefer")
	s.c[0].until(protected, "murderctl backend replica list")

	s.agents = []*machine{s.backend, s.replica}
	for _, m := range s.agents {
		m.run("scp c1.example.org:/etc/murder/secrets/mover /etc/cyrus/mover") // for asMover
	}
}
