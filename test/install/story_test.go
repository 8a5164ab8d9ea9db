//go:build cyrus

// Package install installs murder as its pages say, on machines with a running systemd, and uses what comes of it. The
// machines are Docker containers on a network of their own; the commands are those of the pages, taken from them.
package install

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"murder/test/kit/manual"
)

const password = "correct horse"

// token is a join token as murderctl prints it.
var token = regexp.MustCompile(`murder-join-\S+`)

var fingerprint = regexp.MustCompile(`([0-9A-F]{2}:){31}[0-9A-F]{2}`)

// TestSite makes a site as the pages say, and keeps it through what happens to a site: is the mail there?
func TestSite(t *testing.T) {
	s := newSite(t)
	g := newGuide(t, "../..")
	_, install, _ := strings.Cut(g.take("../README.md", "Run it"), "\n")
	release := s.currentPackage()

	var c [3]*machine
	for i := range c {
		c[i] = s.boot(fmt.Sprintf("c%d", i+1))
	}
	backend, another, frontend := s.boot("be1"), s.boot("be2"), s.boot("f1")
	nodes := append(c[:], frontend)
	all := append(nodes, backend, another)
	for _, m := range all {
		m.until("", "systemctl is-system-running | grep -E 'running|degraded'")
	}

	step := s.step
	step("three coordinators", func() {
		packages := g.take("guides/install.md", "Install the packages")
		for _, m := range nodes {
			m.copyTo(release)
		}
		for _, m := range c {
			m.run(packages)
		}
		frontend.run("mkdir dist; mv *.deb dist")
		frontend.run(install)
		startCoordinators(g, c)
	})
	step("a frontend", func() { startFrontend(g, c[0], frontend) })
	step("a backend", func() { joinFirstBackend(g, c[0], backend, release) })
	var read string
	step("the first mail", func() { read = firstMail(g, c[0], frontend) })
	step("a second frontend", func() { secondFrontend(s, g, c[0], read) })
	step("a backend set up manually", func() {
		pids := func() (all string) {
			for _, m := range nodes {
				all += m.run("systemctl show -P MainPID murderd | grep -vx 0")
			}
			return all
		}
		before := pids()
		addManually(g, c[0], another, release)
		c[0].until("", "! murderctl backend list | grep pending")
		frontend.run("curl -sS -u cyrus imap://localhost/ -X 'CREATE user.bert'", password) // on the emptier backend
		c[0].until("be2.example.org", "murderctl mailbox show user.bert")
		if after := pids(); after != before {
			t.Errorf("murderd was restarted: processes %q are now %q", before, after)
		}
	})
	step("an agent restarts without failing a folder change", func() { restartAgent(t, c[0], backend, release) })
	step("a renewed certificate", func() {
		replaceCertificate(g, frontend)
		renew(g, frontend)
	})
	step("a user of saslauthd", func() {
		frontend.run("useradd paul; echo paul:paul | chpasswd; echo START=yes >>/etc/default/saslauthd; systemctl start saslauthd")
		frontend.run(g.take("guides/authentication.md", "PAM through saslauthd"))
		frontend.run("sed -i 's/^# saslauthd = /saslauthd = /' /etc/murder/murderd.toml; systemctl restart murderd")
		frontend.run("curl -sS -u cyrus imap://localhost/ -X 'CREATE user.paul'", password)
		frontend.until("(MESSAGES 0)", "curl -sS -u paul imap://localhost/ -X 'STATUS INBOX (MESSAGES)'", "paul")
	})

	step("a socket for Postfix, and a power cut", func() {
		socket, transport := g.take("../deploy/postfix/README.md", "Postfix in front of murder"), g.take("../deploy/postfix/README.md", "Postfix in front of murder")
		frontend.run("cat >>/etc/murder/murderd.toml; systemctl restart murderd", socket)
		frontend.run(transport)
		// The map lacks a mailbox that the backend has; only the push after the start can tell of it.
		frontend.run("curl -sS -u cyrus imap://localhost/ -X 'CREATE user.jane.notes'", password)
		c[0].run("murderctl mailbox remove-record user.jane.notes --yes")
		s.cut(all...)
		s.power(backend)
		backend.until("* OK", "exec 3<>/dev/tcp/localhost/143; head -n 1 <&3") // though there is no coordinator
		s.power(nodes...)
		s.power(another)
		frontend.until("It works.", read, password)
		c[0].until("be1.example.org", "murderctl mailbox show user.jane.notes")
		frontend.run("printf 'Subject: again\n\nStill works.\n' | sendmail jane@example.org")
		frontend.until("Still works.", strings.ReplaceAll(read, "INDEX=1", "INDEX=2"), password)
	})

	step("a reload just after a restart", func() {
		for _, node := range nodes {
			pid := node.run("systemctl restart murderd && systemctl reload murderd && systemctl show -P MainPID murderd | grep -vx 0")
			node.until("msg=reloaded", "journalctl _PID="+strings.TrimSpace(pid))
			node.run("murderctl wait --for leader,ready --timeout 1m")
			if now := node.run("systemctl show -P MainPID murderd | grep -vx 0"); now != pid {
				t.Errorf("murderd has exited: process %s is now %s", pid, now)
			}
		}
	})

	step("coordinators restart in turn", func() {
		restart := strings.Join(g.all("guides/nodes.md", "Restart a node"), "")
		for _, coordinator := range c {
			coordinator.run(restart)
		}
	})

	step("an upgrade refuses no connection", func() { upgradeUnderLoad(t, c[0], frontend, release) })

	step("new keys, and what an older version would not know", func() {
		next := g.steps("guides/certificates.md", "Rotate the cluster's keys")
		look, change := next(), next()
		if plan, err := c[0].try(look, ""); err == nil || !strings.Contains(plan, "a new certificate authority") {
			t.Errorf("what would happen is not shown, or was done: %v, %s", err, plan)
		}
		c[0].run(change)
		c[0].run("murderctl wait --for leader,ready,voters --timeout 1m")
		check := strings.ReplaceAll(g.take("guides/upgrade.md", "Downgrade"), "VERSION", "0.6.0")
		frontend.run(`sed -i '/^\[node\]/a trusted_accounts = ["root"]' /etc/murder/murderd.toml`)
		if said, err := frontend.try(check, ""); err == nil || !strings.Contains(said, "node.trusted_accounts") {
			t.Errorf("the newer key is not named: %v, %s", err, said)
		}
		frontend.run("sed -i /^trusted_accounts/d /etc/murder/murderd.toml; " + check)
		frontend.until("It works.", read, password)
	})

	step("a standalone server", func() { adoptStandalone(s, g, c[0], frontend) })
	step("a backend's new certificate", func() {
		renewBackend(g, c[0], backend)
		frontend.until("It works.", read, password)
	})
	step("a backend is changed, renamed and removed", func() {
		changeBackend(g, c[0], another)
		renameBackend(g, c[0], another)
		removeBackend(g, c[0], another)
	})

	step("the fence program", func() { fenceOutsideSandbox(t, c[0]) })

	step("removed, purged, installed again", func() {
		said := frontend.run(g.take("guides/upgrade.md", "Remove"))
		if !strings.Contains(said, "/var/lib/murder") || !strings.Contains(said, "/etc/murder") {
			t.Errorf("purging does not say what stays:\n%s", said)
		}
		frontend.run("! pgrep -x murderd && ls /var/lib/murder/* /etc/murder/secrets/murder")
		frontend.run("apt-get install ./" + filepath.Base(release) + "; systemctl enable --now murderd")
		frontend.until("It works.", read, password)
	})
	step("from a clone of the sources", func() { fromSources(s, g) })
	g.done("guides/standalone.md", "Undo", "Undo", "Undo") // TestLeave runs these
	g.done("guides/install.md", slices.Repeat([]string{fiveHosts}, fiveHostsSteps)...)
	g.done("guides/backends.md", "With Ansible", "By hand", "By hand") // the Ansible site runs the first, and no test the others
	g.done(manualSetup, conversionBlocks...)
	g.done("guides/upgrade.md", slices.Concat(upgradeBlocks, patchBlocks)...)
	g.done("guides/certificates.md")
}

// withToken puts the token from a command's output into other commands.
func withToken(commands, output string) string {
	return strings.ReplaceAll(commands, "TOKEN", token.FindString(output))
}

// startCoordinators and startFrontend also follow the last release's manual, which has more blocks.
func startCoordinators(g *guide, c [3]*machine) {
	invitation := c[0].run(strings.Join(g.all("guides/install.md", "The first coordinator"), ""))

	blocks := g.all("guides/install.md", "The other coordinators")
	last := len(blocks) - 1
	join := withToken(strings.Join(blocks[:last], ""), invitation)
	c[1].run(join)
	c[2].run(join)
	for _, m := range c {
		m.run("murderctl wait --for voter --timeout 2m")
	}
	c[0].until("3 of 3 voters respond", blocks[last])
}

func startFrontend(g *guide, coordinator, frontend *machine) {
	blocks := g.all("guides/install.md", "A frontend")
	invitation := coordinator.run(blocks[0])
	for _, block := range blocks[1:] {
		if !strings.Contains(block, "user add") {
			frontend.run(withToken(block, invitation))
			continue
		}
		for command := range strings.Lines(block) {
			frontend.run(command, password)
		}
	}
}

// firstMail delivers a message to jane, and returns the command that reads it.
func firstMail(g *guide, coordinator, frontend *machine) string {
	coordinator.until("user.jane", "murderctl mailbox create jane --quota 2G")

	next := g.steps("guides/install.md", "Delivery")
	frontend.run(next() + next())
	read := next()
	frontend.until("It works.", read, password)
	return read
}

// secondFrontend reads jane's mail at another frontend. It then removes that, so that later steps have only one.
func secondFrontend(s *site, g *guide, coordinator *machine, read string) {
	m := s.bootWithPackage("f2")
	next := g.steps("guides/nodes.md", "Add a node")
	invitation := coordinator.run(next())
	m.run(next())
	m.run(withToken(next(), invitation))
	m.until("It works.", read, password)
	coordinator.until("", g.take("guides/install.md", "Check the site"))

	m.run("systemctl disable --now murderd")
	coordinator.until("", "murderctl node remove f2 --yes")
}

func replaceCertificate(g *guide, frontend *machine) {
	next := g.steps("guides/certificates.md", "Replace the frontends' certificate")
	frontend.run("openssl req -x509 -newkey rsa:2048 -nodes -days 90 -subj /CN=mail.example.org -keyout privkey.pem -out fullchain.pem")
	frontend.run(next())
	frontend.until("mail.example.org", next())
}

// renew lets certbot's hook bring a new certificate while a client is connected.
func renew(g *guide, frontend *machine) {
	g.t.Helper()
	frontend.run(`lineage=/etc/letsencrypt/live/imap.example.org
		mkdir -p -m 700 $lineage /etc/letsencrypt/renewal-hooks/deploy
		openssl req -x509 -newkey rsa:2048 -nodes -days 90 -subj /CN=imap.example.org -keyout $lineage/privkey.pem -out $lineage/fullchain.pem
		chmod 600 $lineage/privkey.pem`)
	frontend.run(g.take("guides/certificates.md", "Renewal with certbot"))
	frontend.run(`exec 3<>/dev/tcp/localhost/143
		head -n 1 <&3
		` + g.take("guides/certificates.md", "Renewal with certbot") + `
		for ((i = 0; i < 60; i++)); do
			! openssl s_client -connect localhost:993 </dev/null 2>/dev/null | grep -q 'subject=CN *= *imap.example.org' || break
			sleep 0.5
		done
		[ $i -lt 60 ]
		echo 'a NOOP' >&3
		timeout 10 head -n 1 <&3 | grep 'a OK'`)
}

// fromSources installs what make install makes of a clone below /usr/local of a machine, where it makes a cluster.
func fromSources(s *site, g *guide) {
	s.t.Helper()
	dir := s.t.TempDir()
	block := "git clone file://" + s.checkout() + " murder\n" + g.take("guides/install.md", "Install from source")
	var here, there strings.Builder
	for command := range strings.Lines(block) {
		if strings.HasPrefix(command, "systemd-") || strings.HasPrefix(command, "systemctl ") {
			there.WriteString(command)
		} else {
			here.WriteString(command)
		}
	}
	s.host(10*time.Minute, "env", "-C", dir, "DESTDIR="+dir+"/root", "sh", "-e", "-c", here.String())
	m := s.boot("sources")
	s.host(patience, "docker", "cp", dir+"/root/usr/local/.", m.name+":/usr/local/")
	m.until("", "systemctl is-system-running | grep -E 'running|degraded'")
	m.run(there.String())
	for _, role := range []string{"coordinator", "frontend", "agent"} { // what the pages name is there
		m.run("grep -rhoE '/usr/[a-z/]*share/doc/murder/[^] `\"]+' /usr/local/share/doc/murder/docs | sed 's/[$]role/" + role + "/' | xargs ls")
	}
	m.run(`printf '[node]\nrole = "coordinator"\n' >/etc/murder/murderd.toml
		systemctl enable --now murderd
		murderctl cluster init
		murderctl wait --for leader,ready --timeout 1m`)
}

// guide gives out the commands of the pages.
type guide struct {
	t     *testing.T
	tree  string // root of the sources
	pages map[string]*manual.Page
}

func newGuide(t *testing.T, tree string) *guide {
	return &guide{t: t, tree: tree, pages: map[string]*manual.Page{}}
}

func (g *guide) page(name string) *manual.Page {
	g.t.Helper()
	if g.pages[name] == nil {
		p, err := manual.Read(filepath.Join(g.tree, "docs", name))
		if err != nil {
			g.t.Fatal(err)
		}
		g.pages[name] = p
	}
	return g.pages[name]
}

// take is the next block below a heading.
func (g *guide) take(page, heading string) string {
	g.t.Helper()
	block, err := g.page(page).Take(heading)
	if err != nil {
		g.t.Fatal(err)
	}
	return block
}

// all takes the blocks below a heading, of which there must be at least one.
func (g *guide) all(page, heading string) []string {
	g.t.Helper()
	blocks := []string{g.take(page, heading)}
	for {
		block, err := g.page(page).Take(heading)
		if err != nil {
			return blocks
		}
		blocks = append(blocks, block)
	}
}

// steps returns a function that takes the next block below a heading.
func (g *guide) steps(page, heading string) func() string {
	return func() string { return g.take(page, heading) }
}

// done fails if a page has commands that nobody has typed, but for those below some headings.
func (g *guide) done(page string, but ...string) {
	g.t.Helper()
	for _, heading := range but {
		g.take(page, heading)
	}
	for _, block := range g.page(page).Left() {
		g.t.Errorf("nobody has tried these commands: %s", block)
	}
}

func one(t *testing.T, pattern string) string {
	t.Helper()
	files, err := filepath.Glob(pattern)
	if err != nil || len(files) != 1 {
		entries, _ := os.ReadDir(filepath.Dir(pattern))
		t.Fatalf("%s: want one file, got %v of %v", pattern, files, entries)
	}
	return files[0]
}
