//go:build cyrus

package install

import (
	"fmt"
	"strings"
	"testing"
)

// TestAnsible builds the five-host site, loses its backend under load, and restores and patches it with the playbooks.
func TestAnsible(t *testing.T) {
	const all = "be1 be1r c1 c2 c3"
	s := newAnsibleSite(t, "five-hosts", strings.Fields(all)...)
	node := s.hosts["c2"]
	s.setVariables(`murder_frontend_config: {lmtp: {listen: [":24"], trusted_networks: [127.0.0.1, ` + s.control.address() + `]}}`)
	s.useOldServer()

	s.step("--check on new hosts", func() {
		s.wantChanges(all, "--check")
		node.run("test ! -e /etc/murder")
	})
	s.step("the first run", func() {
		s.wantChanges(all)
		node.succeeds(s.firstInbox, "; protected (prefer)", "No problems found")
		s.checkOldServer()
		node.run("sendmail jane@example.org", "Subject: test", "", "Through Postfix.")
		node.until("Through Postfix.", curl("jane", "'INBOX;MAILINDEX=1'"))
		node.until("", "ls /var/backups/murder/*")
	})
	s.step("a lock stops a user who is sending", func() { s.checkSubmission(node) })
	s.step("the mail is backed up", func() { s.checkBackup("c1") })
	s.step("folders are not renamed", func() {
		node.keeps(snapshot, func() {
			s.refuses(strings.TrimSpace(s.build)+" -e murder_namespace_from=", "altnamespace = false", "Other Users")
		})
	})
	s.step("certbot renews a certificate", func() {
		s.issueCertificate("bought-again") // the next run must give it to c3, but not to this node
		s.renewWithCertbot(node)
	})
	s.step("the passwords change under load", s.changePasswordsUnderLoad)

	mail := startTraffic(s.control, "c2.example.org")
	s.step("the backend is destroyed, and fails over", func() {
		s.destroy("be1")
		node.until("be1r.example.org!", "murderctl mailbox show user.jane")
		mail.await()
	})
	s.step("the passwords change while hosts are down", s.changePasswordsWithHostsDown)
	s.step("the backend and a node are rebuilt", func() {
		s.destroy("c1")
		s.freshMachine("be1").run("systemctl start cyrus-imapd") // as its package does
		s.freshMachine("c1")
		s.play(s.build)
		node.succeeds("murderctl backend replica list", protected, "after 20s")
		mail.finish(s.hosts["be1"], s.hosts["be1r"])
		s.checkBackup("c1")
	})
	s.step("another run changes nothing", func() {
		s.hosts["be1r"].keeps(snapshot, func() { s.wantChanges("") })
		node.succeeds(servedCertificate, "Pebble")
		s.hosts["c3"].succeeds(servedCertificate, "bought-again")
		s.hosts["be1"].succeeds("cyrus cyr_deny -l", "mover")
	})

	s.step("every host is patched", func() { s.patchUnderLoad("c1.example.org c2.example.org c3.example.org") })
	node.until("No problems found", "murderctl status")
	s.checkLogs()
}

// TestAnsibleEmptySite gets an old server's namespace and certificate only after it was built.
func TestAnsibleEmptySite(t *testing.T) {
	s := newAnsibleSite(t, "five-hosts", "be1", "be1r", "c1", "c2", "c3")
	s.useOldServer()
	s.play(s.build, "-e 'murder_namespace_from= murder_tls_cert= murder_tls_key='")
	s.hosts["c2"].succeeds(servedCertificate, "c2.example.org")

	s.play(s.build, "-e murder_maxchild=123")
	s.hosts["c2"].succeeds(s.firstInbox, "; protected (prefer)", "No problems found")
	s.hosts["be1r"].succeeds("cat /etc/cyrus.conf", "maxchild=123")
	s.checkOldServer()

	s.step("a backend keeps its configuration, but loses its disks and its replica", func() {
		s.destroy("be1r")
		backend := s.hosts["be1"]
		backend.run("systemctl stop cyrus-imapd; rm -rf /var/lib/cyrus/* /var/spool/cyrus/*/*; cyrus makedirs")
		invite := token.FindString(s.hosts["c2"].run("murderctl backend token be1.example.org"))
		s.t.Log(backend.fails("murderctl backend join " + invite + " --mail-lost --yes")) // its last check misses the replica
		backend.succeeds("cyrus cyr_deny -l", "mover")
	})
}

// patchUnderLoad installs a newer package. The client tries the frontends in turn, as it would the addresses of one DNS name.
func (s *ansibleSite) patchUnderLoad(frontends string) {
	const booted = "systemctl show -P UserspaceTimestamp"
	before := map[string]string{}
	for name, m := range s.hosts {
		before[name] = m.run(booted)
	}
	s.control.run(`dpkg-deb -R site/murder.deb newer; sed -i 's/^Version: .*/Version: 9.0.1/' newer/DEBIAN/control
		dpkg-deb --root-owner-group -Znone -b newer site/murder.deb`)

	mail := startTraffic(s.control, frontends)
	s.hosts["c2"].keeps("murderctl mailbox show user.jane | grep -oE 'be1r?[.]'", func() { s.play(s.patch) })
	if longest := mail.finish(s.hosts["be1"], s.hosts["be1r"]); longest > longestPause {
		s.t.Errorf("a message took %v, want at most %v", longest, longestPause)
	}

	for name, m := range s.hosts {
		m.succeeds("dpkg-query -W murder", "9.0.1")
		if m.run(booted) == before[name] {
			s.t.Errorf("%s has not rebooted", name)
		}
	}
}

// TestAnsibleTwoDataCentres builds a part of the other inventory, adds the remaining hosts, and then loses a zone.
func TestAnsibleTwoDataCentres(t *testing.T) {
	s := newAnsibleSite(t, "two-data-centres", "c1", "c2", "c3", "f1", "f2", "edge1", "edge2", "be1", "be1r", "be2", "be2r")
	for _, name := range []string{"f1", "f2", "edge1", "edge2"} {
		s.control.run(fmt.Sprintf(`sed -i '/ %s.example/s/murder_address: [0-9.]*/murder_address: %s/' site/hosts.yml`, name, s.hosts[name].address()))
	}
	s.control.run(`cd site; sed -i 's/# murder_tls/murder_tls/' hosts.yml
		openssl req -x509 -newkey rsa:2048 -nodes -days 90 -subj '/CN=*.example.org' -keyout privkey.pem -out fullchain.pem`)
	coordinator, sent := s.hosts["c2"], 0
	deliver := func(edge string) {
		sent++
		s.control.until("", "curl -sS --crlf smtp://"+edge+".example.org/control --mail-from a@example.org --mail-rcpt jane@example.org -T -",
			"Subject: test", "", fmt.Sprint("Message ", sent))
		s.control.until(fmt.Sprint("Message ", sent), fmt.Sprintf("curl -sS --cacert site/fullchain.pem -m 20 -u 'jane:%s' 'imaps://%s.example.org/INBOX;MAILINDEX=%d'", password, edge, sent))
	}

	s.step("a part of the site", func() {
		s.control.run(`sed -i.all -E '/ (f2|edge2|be1r|be2|be2r).example/d; s/edge.1:2./edge1/' site/hosts.yml`)
		s.play(s.build)
		coordinator.run(s.firstInbox)
		deliver("edge1")
		s.control.fails("LC_ALL=C.UTF-8 "+s.patch, "the only frontend", "the only load balancer", "has no replica")
	})
	s.step("the remaining hosts", func() {
		s.control.run("mv site/hosts.yml.all site/hosts.yml")
		s.hosts["f1"].keeps(snapshot, func() { s.wantChanges("be1r be2 be2r edge1 edge2 f1 f2", "--check") })
		s.wantChanges("be1 be1r be2 be2r edge1 edge2 f1 f2")
		coordinator.contains(coordinator.until("No problems found", "murderctl status"),
			"north: its loss would cost a failover of be1", "south: its loss would cost a failover of be2")
		deliver("edge2")
	})
	s.checkBackup("c3")
	s.hosts["f2"].run("test ! -e /etc/murder/secrets/mover -a ! -e /etc/murder/secrets/coordinators")
	s.checkLogs()

	s.step("a zone is lost", func() {
		s.cut(s.hosts["c1"], s.hosts["f1"], s.hosts["edge1"], s.hosts["be1"], s.hosts["be2r"])
		coordinator.until("be1r.example.org!", "murderctl mailbox show user.jane")
		deliver("edge2")
	})
}
