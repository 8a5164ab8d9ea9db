//go:build cyrus

package install

import (
	"encoding/json"
	"fmt"
	"runtime"
	"slices"
	"strings"

	"murder/cluster/admin"
	"murder/fsm"
	"murder/test/kit/harness"
)

// upgradeBlocks has the heading of each block in the upgrade guide that TestUpgradeFromRelease runs.
var upgradeBlocks = slices.Concat(slices.Repeat([]string{"Upgrade"}, 5), []string{"Finalize", "Finalize"})

// upgradeSite is a site of a release, with one replicating pair.
type upgradeSite struct {
	*site
	from              harness.Release
	old, g            *guide // the release's manual, and today's
	released, current string // their packages

	c, agents                  []*machine
	backend, replica, frontend *machine
	read                       string // the command that reads the first message
}

func (s *upgradeSite) prepare() {
	tree := s.t.TempDir()
	s.host(patience, "git", "clone", "-q", "--no-checkout", s.from.Require(s.t), tree)
	s.host(patience, "git", "-C", tree, "checkout", "-q", s.from.Commit)
	s.current = s.currentPackage() // first: the release's build then finds the dependencies compiled
	s.host(buildLimit, "make", "-C", tree, "package", "VERSION="+s.from.Commit, "DIST=dist", "ARCHES="+runtime.GOARCH)
	s.released, s.old = one(s.t, tree+"/dist/murder_*.deb"), newGuide(s.t, tree)

	for i := range 3 {
		s.c = append(s.c, s.boot(fmt.Sprintf("c%d", i+1)))
	}
	s.backend, s.replica, s.frontend = s.boot("be1"), s.boot("be1r"), s.boot("f1")
	for _, m := range append(s.nodes(), s.backend, s.replica) {
		m.until("", "systemctl is-system-running | grep -E 'running|degraded'")
	}
}

func (s *upgradeSite) nodes() []*machine { return slices.Concat([]*machine{s.frontend}, s.c, s.agents) }

// take returns the next block of today's upgrade guide.
func (s *upgradeSite) take(heading string) string { return s.g.take("guides/upgrade.md", heading) }

// upgrade brings all nodes to the current package while mailboxes are created and mail is stored.
func (s *upgradeSite) upgrade() {
	install := s.take("Upgrade")
	for _, m := range s.nodes() {
		m.run("rm -rf *.deb dist")
		m.copyTo(s.current)
		m.keeps("systemctl show -P MainPID murderd | grep -vx 0", func() { m.run(install) })
	}
	s.frontend.run(s.take("Upgrade"))
	s.c[0].run(s.take("Upgrade"))

	mail := startTraffic(s.frontend, "127.0.0.1")
	stopCreating := s.backend.repeat(asMover + `"CREATE user.jane.n$i"`)
	stopSending := s.frontend.repeat(`printf "Subject: load $i\n\n" | sendmail jane@example.org`)
	s.c[0].run(s.take("Upgrade"))

	created, sent := stopCreating(), stopSending()
	s.t.Logf("%s mailboxes were created, and %s messages sent through Postfix", created, sent)
	if longest := mail.finish(s.backend, s.replica); longest > longestPause {
		s.t.Errorf("a message took %v, want at most %v", longest, longestPause)
	}
	s.frontend.run("postqueue -f")
	for _, m := range []*machine{s.backend, s.replica} {
		m.until("", "grep -rhaE --include='[0-9]*.' '^Subject: load [0-9]+' /var/spool/cyrus/mail | sort -u | wc -l | grep -x "+sent)
		// One at a time: Debian 12's curl refuses a list of 175 with "Too large response headers".
		m.until("", "for i in $(seq "+created+"); do "+asMover+`"LIST \"\" user.jane.n$i"; done | wc -l | grep -x `+created)
	}

	s.c[0].until("", "murderctl wait --for leader,ready,voters,version="+currentVersion)
	s.c[0].until(currentVersion, s.take("Upgrade"))
	s.wantClusterVersion(s.from.ClusterVersion)
}

// repeat runs a command with a rising $i until stop is called, which returns the last. No run may fail.
func (m *machine) repeat(command string) (stop func() string) {
	m.run(fmt.Sprintf(`rm -f stop; nohup bash -c 'until [ -e stop ]; do
		echo $((++i)) >tried; %s || echo "$i" >>refused; sleep 0.2; done; touch stopped' >load.log 2>&1 &`, command))

	return func() string {
		m.run("touch stop")
		last := m.until("", "cat stopped tried")
		if refused, err := m.try("cat refused load.log", ""); err == nil {
			m.t.Errorf("%s: refused:\n%s", m.name, refused)
		}
		return strings.TrimSpace(last)
	}
}

func (s *upgradeSite) wantClusterVersion(want uint32) {
	s.t.Helper()
	var status admin.Status
	if err := json.Unmarshal([]byte(s.c[0].run("murderctl cluster status -o json")), &status); err != nil || status.Version != want {
		s.t.Fatalf("cluster version %d, want %d (%v)", status.Version, want, err)
	}
}

func (s *upgradeSite) restartFrontend(deb, version string) {
	s.frontend.run("rm *.deb")
	s.frontend.copyTo(deb)
	s.frontend.run("apt-get install -y --allow-downgrades ./murder_*.deb; systemctl restart murderd; murderctl wait --timeout 1m")
	s.c[0].until(version, "murderctl cluster status | grep -w f1")
}

func (s *upgradeSite) finalize() {
	s.c[0].run(s.take("Finalize"))
	s.c[0].run(s.take("Finalize"))
	s.wantClusterVersion(fsm.MaxVersion)

	s.frontend.run(curl("cyrus", " -X 'CREATE user.jane.finalized'"))
	s.c[0].until("be1.example.org", "murderctl mailbox show user.jane.finalized")
}

func (s *upgradeSite) switchOver() {
	s.c[0].run("murderctl backend switch-over be1.example.org --now --yes")
	s.c[0].succeeds("murderctl mailbox show user.jane", "be1r.example.org!")
	s.c[0].until(protected, "murderctl backend replica list")
}
