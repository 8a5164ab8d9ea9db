//go:build cyrus

package install

import (
	"encoding/json"
	"fmt"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"testing"

	"murder/cluster/admin"
	"murder/fsm"
	"murder/test/kit/harness"
)

const (
	earlierReleases = "reference/earlier-releases.md"
	fromRelease     = "After an upgrade from 0.4.0" // one of its headings
	setReplica      = "murderctl backend replica set backend1.example.org --on backend2.example.org"
)

// upgradeBlocks has the heading of each block in the upgrade guide that TestUpgradeWithoutAgents runs.
var upgradeBlocks = slices.Concat(slices.Repeat([]string{"Upgrade"}, 5), []string{"Finalize", "Finalize"})

// syncOption matches the lines for imapd.conf in the output of setReplica.
var syncOption = regexp.MustCompile(`(?m)^c?sync_\w+: .*`)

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

// A site is installed from the packages and the manual of 0.4.0. Under load, it is upgraded as today's manual
// says, finalized, given agents and synchronous replication, and switched over. Both servers must have all mail.
func TestUpgradeWithoutAgents(t *testing.T) {
	s := &upgradeSite{site: newSite(t), from: harness.Releases[3], g: guideForOldHosts(t)}
	s.step("packages and machines", s.prepare)
	s.step("installation of "+s.from.Commit, func() {
		s.installCoordinators()
		s.installPair()
	})

	s.step("upgrade under load", s.upgrade)
	s.step("new commands with a downgraded frontend", s.mixReleases)

	mail := startTraffic(s.frontend, "127.0.0.1")
	s.step("finalization", s.finalize)
	s.step("agents for the running pair", s.addAgents)
	s.step("synchronous replication", s.makeSynchronous)
	s.step("a switchover", s.switchOver)
	mail.finish(s.backend, s.replica)
	s.frontend.until("It works.", s.read, password)
	s.c[0].until("", "murderctl cluster verify")
}

func (s *upgradeSite) prepare() {
	tree := s.t.TempDir()
	s.host(patience, "git", "clone", "-q", "--no-checkout", s.from.Require(s.t), tree)
	s.host(patience, "git", "-C", tree, "checkout", "-q", s.from.Commit)
	s.current = s.currentPackage() // first: the release's build then finds the dependencies compiled
	s.host(buildLimit, "make", "-C", tree, "package", "VERSION="+s.from.Commit, "DIST=dist", "ARCHES="+runtime.GOARCH)
	s.released, s.old = one(s.t, tree+"/dist/murder_*.deb"), newGuide(s.t, tree)

	for i := range 3 {
		s.c = append(s.c, s.boot(fmt.Sprintf("coordinator%d", i+1), "coordinators"))
	}
	s.backend, s.replica, s.frontend = s.boot("backend1"), s.boot("backend2"), s.boot("frontend1")
	for _, m := range append(s.nodes(), s.backend, s.replica) {
		m.until("", "systemctl is-system-running | grep -E 'running|degraded'")
	}
}

func (s *upgradeSite) nodes() []*machine { return slices.Concat([]*machine{s.frontend}, s.c, s.agents) }

// guideForOldHosts is today's manual with the host names that earlier manuals and their example files have.
func guideForOldHosts(t *testing.T) *guide {
	g := newGuide(t, "../..")
	g.names = strings.NewReplacer("be1r", "backend2", "be1", "backend1", "c1.", "coordinator1.")
	return g
}

// take returns the next block of today's upgrade guide.
func (s *upgradeSite) take(heading string) string { return s.g.take("guides/upgrade.md", heading) }

func (s *upgradeSite) installCoordinators() {
	packages := s.old.take("install.md", "Install the packages")
	for _, m := range s.nodes() {
		m.copyTo(s.released)
		m.run(packages)
	}

	join := token.FindString(s.c[0].run(s.old.take("install.md", "The first coordinator")))
	s.c[0].run(`cd /etc/murder; cat >>murderd.toml
		openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=coordinators.example.org -keyout tls/relay.key -out tls/relay.pem
		chmod 640 tls/relay.key; systemctl restart murderd; murderctl wait --timeout 1m`,
		"[tls]", `cert_file = "/etc/murder/tls/relay.pem"`, `key_file = "/etc/murder/tls/relay.key"`, "[replication]", `listen = [":2005"]`)

	others := strings.ReplaceAll(s.old.take("install.md", "The other coordinators"), "TOKEN", join)
	s.c[1].run(others)
	s.c[2].run(others)
}

// installPair sets up a backend whose identity is in the coordinators' files, the frontend, and a registered replica.
func (s *upgradeSite) installPair() {
	take := func(heading string) string { return s.old.take("backends.md", heading) }
	credentials, start := take("Create the backend's credentials"), take("cyrus.conf")
	s.backend.run(credentials + take("imapd.conf") + start)
	trust := s.old.take("install.md", "The backends")
	for _, m := range s.c {
		m.run(trust)
	}
	s.installFrontend()

	s.c[0].run(take("Add a backend"))
	seen := fingerprint.FindString(s.replica.run(credentials + take("Add a backend") + start))
	s.replica.until("* OK", greets)
	s.c[0].run(strings.ReplaceAll(take("Add a backend"), "FINGERPRINT", seen))

	printed := s.c[0].until("sync_host: coordinators.example.org", setReplica)
	for _, m := range []*machine{s.replica, s.backend} {
		m.run(`sed -i '/^SERVICES/a csync cmd="sync_server" listen="2005"' /etc/cyrus.conf; cat >>/etc/cyrus.conf`,
			"DAEMON {", `syncclient cmd="sync_client -R -L"`, "}")
		applySyncOptions(m, printed)
	}
	s.backend.until("", "cyrus sync_client -L -A")
	s.c[0].until("problems: 0", "murderctl backend check backend1.example.org")
	s.c[0].until("", "murderctl wait --for leader,ready,voters,version="+s.from.Commit)
}

// applySyncOptions replaces a server's replication options with the printed ones, and restarts Cyrus.
func applySyncOptions(m *machine, printed string) {
	m.run(`own() { sed -n "s/^mupdate_$1: //p" /etc/imapd.conf; }
		options=$(sed "s|MUPDATE_AUTHNAME|$(own authname)|; s|MUPDATE_PASSWORD|$(own password)|")
		sed -i -E '/^c?sync_/d' /etc/imapd.conf; echo "$options" >>/etc/imapd.conf
		systemctl restart cyrus-imapd`, syncOption.FindAllString(printed, -1)...)
}

func (s *upgradeSite) installFrontend() {
	take := func(heading string) string { return s.old.take("install.md", heading) }
	join := token.FindString(s.c[0].run(take("A frontend")))
	s.frontend.run(take("A frontend"))
	for command := range strings.Lines(take("A frontend")) {
		s.frontend.run(command, password)
	}
	s.frontend.run(strings.ReplaceAll(take("A frontend"), "TOKEN", join))
	s.frontend.until("problems: 0", "murderctl backend check")

	s.frontend.run(take("The first mailbox"), password)
	s.frontend.run(take("Delivery"))
	s.frontend.run(take("Delivery"))
	s.read = take("Delivery")
	s.frontend.until("It works.", s.read, password)
}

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

// mixReleases runs commands that need the frontends' help, which the release does not give.
func (s *upgradeSite) mixReleases() {
	s.restartFrontend(s.released, s.from.Commit)
	s.c[0].fails("murderctl trace jane@example.org", "frontend1")
	s.c[0].fails("murderctl mailbox create ben", "older release", "--backend")
	s.c[0].run("murderctl mailbox create ben --backend backend1.example.org")
	s.replica.until("user.ben", asMover+`'LIST "" user.ben'`)

	s.restartFrontend(s.current, currentVersion)
}

func (s *upgradeSite) restartFrontend(deb, version string) {
	s.frontend.run("rm *.deb")
	s.frontend.copyTo(deb)
	s.frontend.run("apt-get install -y --allow-downgrades ./murder_*.deb; systemctl restart murderd; murderctl wait --timeout 1m")
	s.c[0].until(version, "murderctl cluster status | grep frontend1")
}

func (s *upgradeSite) finalize() {
	s.c[0].run(s.take("Finalize"))
	s.c[0].run(s.take("Finalize"))
	s.wantClusterVersion(fsm.MaxVersion)

	s.frontend.run(curl("cyrus", " -X 'CREATE user.jane.finalized'"))
	s.c[0].until("backend1.example.org", "murderctl mailbox show user.jane.finalized")
}

func (s *upgradeSite) addAgents() {
	g := guideForOldHosts(s.t)
	agentInstaller(g, s.c[0], s.current)(s.replica)
	s.replica.run("sed -i 's/^sync_host:.*/sync_host: 127.0.0.1/; s/^sync_port:.*/sync_port: 2006/' /etc/imapd.conf")
	s.replica.run(g.take(manualSetup, "Point Cyrus at the agent"))
	addAgent(s.g, s.c[0], s.backend, s.current)

	printed := s.c[0].succeeds(s.g.take(earlierReleases, fromRelease), "sync_host: 127.0.0.1")
	applySyncOptions(s.replica, printed)
	applySyncOptions(s.backend, printed)
	s.c[0].until("problems: 0", s.g.take(earlierReleases, fromRelease))
}

func (s *upgradeSite) makeSynchronous() {
	s.c[0].run(s.g.take(earlierReleases, fromRelease))
	s.c[0].until(protected, s.g.take(earlierReleases, fromRelease))
}

func (s *upgradeSite) switchOver() {
	s.c[0].run("murderctl backend switch-over backend1.example.org --now --yes")
	s.c[0].succeeds("murderctl mailbox show user.jane", "backend2.example.org!")
	s.c[0].until(protected, "murderctl backend replica list")
}
