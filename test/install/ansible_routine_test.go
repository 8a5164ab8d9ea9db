//go:build cyrus

package install

import (
	"strings"
)

const (
	// readPasswords prints those of murder and mover, on a coordinator.
	readPasswords = "cat /etc/murder/secrets/murder; echo; cat /etc/murder/secrets/mover"
	// servedCertificate prints the issuer and the serial number of the certificate that mail clients see.
	servedCertificate = "openssl s_client -connect localhost:993 </dev/null 2>/dev/null | openssl x509 -noout -issuer -serial"
)

// refuses runs a playbook that must fail.
func (s *ansibleSite) refuses(command string, parts ...string) {
	s.t.Helper()
	s.log.WriteString(s.control.fails("LC_ALL=C.UTF-8 "+strings.TrimSpace(command)+" </dev/null", parts...))
}

// currentPasswords also adds them to the secrets that no log may have.
func (s *ansibleSite) currentPasswords() []string {
	passwords := strings.Fields(s.hosts["c2"].run(readPasswords))
	s.secrets = append(s.secrets, passwords...)
	return passwords
}

// checkChanged checks that these servers accept the coordinators' passwords, and refuse the old ones.
func (s *ansibleSite) checkChanged(old []string, servers ...string) {
	s.t.Helper()
	current := s.currentPasswords()
	for _, name := range servers {
		for i, account := range []string{"murder", "mover"} {
			login := "curl -sSk --ssl-reqd --login-options AUTH=PLAIN imap://localhost -X NOOP -u " + account + ":"
			s.hosts[name].run(login + current[i])
			s.hosts[name].fails(login+old[i], "Login denied")
		}
		s.hosts[name].succeeds("grep ^proxy_password /etc/imapd.conf", current[1])
	}
}

// changePasswordsUnderLoad kills the playbook twice before it lets it finish. No client may have to retry.
func (s *ansibleSite) changePasswordsUnderLoad() {
	node, old := s.hosts["c2"], s.currentPasswords()
	node.keeps(snapshot, func() {
		s.hosts["be1"].keeps(snapshot, func() { s.play(s.passwords, "--check") })
	})

	mail := startTraffic(s.control, "c2.example.org")
	// That traffic reuses its connections to the backend. Each POP3 session logs in there.
	s.control.run(`cd traffic; until [ -e stop ]; do for host in c1 c2 c3; do
		curl -sSk -m 60 -u 'jane:` + password + `' -I -X NOOP pop3s://$host.example.org && echo >>logins; sleep 0.2; done; done >/dev/null 2>>errors &`)
	for _, task := range []string{"Reload murderd", "Change a copy"} {
		s.control.run("rm -f killed.log")
		s.control.killAt(`sed -n '/Let Cyrus accept/,$p' killed.log | grep -qE '`+task+`'`, "LC_ALL=C.UTF-8 "+strings.TrimSpace(s.passwords))
		mail.await()
		node.succeeds("murderctl backend check", "problems: 0")
	}
	node.succeeds("murderctl events --kind admin --by ops", "was to be changed")

	interrupted := s.currentPasswords()
	s.play(s.passwords)
	for _, name := range []string{"be1", "be1r"} {
		s.hosts[name].run("journalctl >journal; ! grep 'badlogin.*authentication failure' journal")
	}
	s.checkChanged(old, "be1", "be1r")
	node.succeeds(readPasswords, interrupted...)
	node.succeeds("murderctl events --kind admin --by ops", "was changed (accounts murder and mover)")
	node.succeeds("murderctl backend check; murderctl backend replica list", "problems: 0", protected)

	mail.finish(s.hosts["be1"], s.hosts["be1r"])
	s.t.Log("POP3 logins: " + s.control.run("wc -l <traffic/logins"))
	if retries := s.control.run("cat traffic/errors"); retries != "" {
		s.t.Errorf("clients had to retry:\n%s", retries)
	}
}

// changePasswordsWithHostsDown needs be1 to be lost. c3 misses a change, and returns.
func (s *ansibleSite) changePasswordsWithHostsDown() {
	old, without := s.currentPasswords(), func(hosts string) string { return " --limit '" + hosts + "'" }
	s.hosts["be1r"].keeps(snapshot, func() {
		s.refuses(s.passwords, "UNREACHABLE")
		s.refuses(strings.TrimSpace(s.passwords)+without("!be1.example.org,!c3.example.org"), "are not in this run: c3")
	})

	s.cut(s.hosts["c3"])
	s.play(s.passwords, without("!be1.example.org,!c3.example.org"))
	s.checkChanged(old, "be1r")

	s.power(s.hosts["c3"])
	s.hosts["c3"].until("", "systemctl is-active ssh murderd")
	s.refuses(strings.TrimSpace(s.build)+without("!be1.example.org"), "First run murder.cluster.passwords")
	s.play(s.passwords, without("!be1.example.org"))
	s.hosts["c3"].succeeds(readPasswords, s.currentPasswords()...)
}

// useOldServer gives the inventory a namespace that differs from the default, and a certificate.
func (s *ansibleSite) useOldServer() {
	s.control.run("cat >site/old-imapd.conf", "altnamespace: yes", "unixhierarchysep: 1", "userprefix: Andere Benutzer",
		"calendarprefix: #kalender", "proxy_password: "+ldapPassword)
	s.issueCertificate("bought")
	s.control.run(`sed -i -E 's/# (murder_tls|murder_namespace)/\1/' site/hosts.yml`)
}

func (s *ansibleSite) checkOldServer() {
	s.hosts["c2"].until("bought", servedCertificate)
	s.hosts["c2"].succeeds(curl("jane", " -X 'CREATE Work/v1.2'")+curl("jane", ""), `"/" Work/v1.2`)
	s.hosts["be1r"].succeeds("cat /etc/imapd.conf", "unixhierarchysep: yes", "userprefix: Andere Benutzer", "calendarprefix: #kalender")
}

// issueCertificate replaces the certificate in the inventory. It outlasts those of certbot.
func (s *ansibleSite) issueCertificate(issuer string) {
	s.control.run("cd site; openssl req -x509 -newkey rsa:2048 -nodes -days 3650 -subj /CN=" + issuer + " -keyout privkey.pem -out fullchain.pem")
}

// renewWithCertbot gets a certificate from Pebble, a test CA that validates nothing, and renews it with the manual's hook.
func (s *ansibleSite) renewWithCertbot(m *machine) {
	m.run(`mkdir pebble; cd pebble
		openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=localhost -addext subjectAltName=DNS:localhost -keyout key.pem -out cert.pem
		echo '{"pebble": {"listenAddress": "127.0.0.1:14000", "certificate": "cert.pem", "privateKey": "key.pem"}}' >config.json
		systemd-run --same-dir -E PEBBLE_VA_ALWAYS_VALID=1 -E PEBBLE_VA_NOSLEEP=1 -E PEBBLE_WFE_NONCEREJECT=0 pebble -config config.json`)
	const certbot = "REQUESTS_CA_BUNDLE=/root/pebble/cert.pem certbot -n --server https://localhost:14000/dir "
	m.until("", "curl -sS --cacert pebble/cert.pem https://localhost:14000/dir")
	m.run(certbot + "certonly --standalone --agree-tos --register-unsafely-without-email -d imap.example.org")

	m.run(newGuide(s.t, "../..").take("guides/certificates.md", "Renewal with certbot"))
	m.run(certbot + "renew --force-renewal --no-random-sleep-on-renew")
	m.until(m.run("openssl x509 -noout -issuer -serial -in /etc/letsencrypt/live/imap.example.org/cert.pem"), servedCertificate)
	m.until(m.run(servedCertificate), strings.Replace(servedCertificate, ":993", ":587 -starttls smtp", 1))
}
