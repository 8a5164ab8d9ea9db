//go:build cyrus

package install

import (
	"encoding/json"
	"fmt"
	"runtime"
	"strings"
	"testing"

	"murder/cluster/admin"
	"murder/fsm"
	"murder/test/kit/harness"
)

// A site is installed from the packages and the manual of the latest release, upgraded under load as today's manual says,
// and finalized. Mail then flows from Postfix to IMAP, and the mail from before is still there.
func TestUpgradeFromRelease(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	from := harness.Latest()
	tree := t.TempDir()
	s.host(patience, "git", "clone", "-q", "--no-checkout", from.Require(t), tree)
	s.host(patience, "git", "-C", tree, "checkout", "-q", from.Commit)
	current := s.currentPackage() // first: the release's build then finds the dependencies compiled
	s.host(buildLimit, "make", "-C", tree, "package", "VERSION="+from.Commit, "DIST=dist", "ARCHES="+runtime.GOARCH)
	released, manual := one(t, tree+"/dist/murder_*.deb"), newGuide(t, tree)

	var c []*machine
	for i := range 3 {
		c = append(c, s.boot(fmt.Sprintf("coordinator%d", i+1), "coordinators"))
	}
	backend, frontend := s.boot("backend1"), s.boot("frontend1")
	for _, m := range append([]*machine{backend, frontend}, c...) {
		m.until("", "systemctl is-system-running | grep -E 'running|degraded'")
	}
	versionIs := func(want uint32) {
		t.Helper()
		var status admin.Status
		if err := json.Unmarshal([]byte(c[0].run("murderctl cluster status -o json")), &status); err != nil || status.Version != want {
			t.Fatalf("cluster version %d, want %d (%v)", status.Version, want, err)
		}
	}

	var read string
	s.step("installation of "+from.Commit, func() {
		take := func(heading string) string { return manual.take("install.md", heading) }
		packages := take("Install the packages")
		for _, m := range append([]*machine{frontend}, c...) {
			m.copyTo(released)
			m.run(packages)
		}
		join := token.FindString(c[0].run(take("The first coordinator")))
		others := strings.ReplaceAll(take("The other coordinators"), "TOKEN", join)
		c[1].run(others)
		c[2].run(others)
		var setUp string
		for _, heading := range []string{"Create the backend's credentials", "imapd.conf", "cyrus.conf"} {
			setUp += manual.take("backends.md", heading)
		}
		backend.run(setUp)
		trust := take("The backends")
		for _, m := range c {
			m.run(trust)
		}
		join = token.FindString(c[0].run(take("A frontend")))
		frontend.run(take("A frontend"))
		for command := range strings.Lines(take("A frontend")) {
			frontend.run(command, password)
		}
		frontend.run(strings.ReplaceAll(take("A frontend"), "TOKEN", join))
		frontend.until("problems: 0", "murderctl backend check")
		frontend.run(take("The first mailbox"), password)
		frontend.run(take("Delivery"))
		frontend.run(take("Delivery"))
		read = take("Delivery")
		frontend.until("It works.", read, password)
		c[0].until("", "murderctl wait --for leader,ready,voters,version="+from.Commit)
	})

	s.step("upgrade under load", func() {
		upgrade(newGuide(t, "../.."), c, backend, frontend, current)
		versionIs(from.ClusterVersion)
	})

	s.step("finalization, and mail", func() {
		c[0].run("murderctl cluster finalize --yes")
		versionIs(fsm.MaxVersion)
		frontend.run("curl -sS -u cyrus imap://localhost/ -X 'CREATE user.jane.finalized'", password)
		c[0].until("backend1.example.org", "murderctl mailbox show user.jane.finalized")
		frontend.run(`printf 'Subject: finalized\n\nAfter the upgrade.\n' | sendmail jane@example.org`)
		frontend.until("After the upgrade.", `last=$(curl -sS -u "jane:`+password+`" imap://localhost/ -X 'STATUS INBOX (MESSAGES)' | tr -dc 0-9)
			curl -sS -u "jane:`+password+`" "imap://localhost/INBOX;MAILINDEX=$last"`)
		frontend.until("It works.", read, password)
		c[0].until("", "murderctl cluster verify")
	})

	s.step("an agent for the running backend", func() { addAgent(newGuide(t, "../.."), c[0], backend, current) })
}

// upgrade brings all nodes to a package while mailboxes are created and mail is sent.
func upgrade(g *guide, coordinators []*machine, backend, frontend *machine, release string) {
	t := g.t
	t.Helper()
	install, restart := g.take("guides/upgrade.md", "Upgrade"), g.take("guides/upgrade.md", "Upgrade")
	running := frontend.run("pidof murderd")
	for _, m := range append(coordinators, frontend) {
		m.run("rm -rf *.deb dist")
		m.copyTo(release)
		m.run(install)
	}
	if now := frontend.run("pidof murderd"); now != running {
		t.Errorf("the package has restarted murderd: process %s is now %s", running, now)
	}
	const load = `rm -f stop; nohup bash -c 'for ((i = 1; ! $(ls stop 2>/dev/null | wc -l); i++)); do
		%s || echo "$i" >>refused; echo "$i" >tried; sleep 0.2; done; touch stopped' >load.log 2>&1 &`
	backend.run(fmt.Sprintf(load, `curl -sS -u "mover:$(cat /etc/cyrus/mover)" imap://localhost/ -X "CREATE user.jane.n$i"`))
	frontend.run(fmt.Sprintf(load, `printf "Subject: load $i\n\n" | sendmail jane@example.org`))

	t.Logf("%s", coordinators[0].run(restart))

	for _, m := range []*machine{backend, frontend} {
		m.run("touch stop")
		m.until("", "ls stopped")
		if refused, err := m.try("cat refused load.log", ""); err == nil {
			t.Errorf("%s: refused during the upgrade:\n%s", m.name, refused)
		}
	}
	sent := strings.TrimSpace(frontend.run("postqueue -f; cat tried"))
	t.Logf("mailboxes made meanwhile: %smails sent: %s", backend.run("cat tried"), sent)
	backend.until(sent+"\n", "grep -rhaE '^Subject: load [0-9]+' /var/spool/cyrus/mail | sort -u | wc -l")
	coordinators[0].until("", "murderctl wait --for leader,ready,voters,version="+currentVersion)
}
