//go:build cyrus

package install

import (
	"regexp"
	"strings"
)

var passwordLine = regexp.MustCompile(`mupdate_password: \S+`)

func joinFirstBackend(g *guide, coordinator, backend *machine, release string) {
	next := g.steps("guides/backends.md", "Add a backend")
	backend.copyTo(release)

	invitation := coordinator.until("", next())
	backend.run(next())
	backend.succeeds(withToken(strings.TrimSpace(next()), invitation)+" --yes", "problems: 0")
	coordinator.until("", "! murderctl backend list | grep pending")
	coordinator.succeeds("murderctl backend list", backend.hostname())
}

func addManually(g *guide, coordinator, backend *machine, release string) {
	next := g.steps(manualSetup, "Add a backend")
	agentInstaller(g, coordinator, release)(backend)
	coordinator.run(next())

	backend.run(next() + next())
	seen := fingerprint.FindString(backend.run(next()))
	backend.run(next() + g.take(manualSetup, "cyrus.conf") + next())

	coordinator.until("unknown authority", "murderctl backend list")
	coordinator.run(strings.ReplaceAll(next(), "FINGERPRINT", seen))
	coordinator.until("problems: 0", next())
}

// adoptStandalone follows the page. TestJoin has the conflicts and interruptions.
func adoptStandalone(s *site, g *guide, coordinator, frontend *machine) {
	old := s.bootWithPackage("old")
	old.run(`echo 'admins: cyrus' >>/etc/imapd.conf
		sed -i -E '/^\s*(nntp|http)\s/d' /etc/cyrus.conf
		for user in cyrus olga; do echo '` + password + `' | saslpasswd2 -p -c $user; done
		printf 'Subject: old\r\n\r\nOld mail.\r\n' >message
		systemctl start cyrus-imapd`)
	old.until("* OK", greets)
	old.run(curl("cyrus", " -X 'CREATE user.olga'") + curl("olga", " -X 'CREATE INBOX.Sent'") + curl("olga", "INBOX -T message"))
	read := curl("olga", "'INBOX;MAILINDEX=1'")

	next := g.steps("guides/standalone.md", "Join the server")
	old.run(next())
	old.succeeds(next(), "old.example.org")
	invitation := coordinator.run(next())
	old.fails(withToken(next(), invitation), "repeat with --yes")
	old.succeeds(withToken(next(), invitation), "problems: 0")
	coordinator.succeeds(next(), "user.olga.Sent")
	old.succeeds(read, "Old mail.")

	next = g.steps("guides/standalone.md", "Switch its users to the frontends")
	frontend.run(next(), password)
	frontend.until("INBOX.Sent", next(), password)
	frontend.succeeds(read, "Old mail.")
}

func renewBackend(g *guide, coordinator, backend *machine) {
	next := g.steps("guides/certificates.md", "Renew a backend's certificate")
	backend.run(next())
	coordinator.run(next())
	old := fingerprint.FindString(backend.run(next()))
	backend.run(next())

	check := next()
	coordinator.until("problems: 0", check)
	coordinator.run(strings.ReplaceAll(next(), "FINGERPRINT", old))
	coordinator.until("problems: 0", check)
}

// changeBackend sets be2's address, and gives it a new password.
func changeBackend(g *guide, coordinator, backend *machine) {
	next := g.steps("guides/backends.md", "Change a backend")
	address := strings.TrimSpace(backend.run("hostname -i"))
	coordinator.run(strings.ReplaceAll(next(), "192.0.2.12", address))
	coordinator.succeeds(next(), address)

	next = g.steps("guides/backends.md", "Change a MUPDATE password")
	line := passwordLine.FindString(coordinator.run(next()))
	backend.run("sed -i /^mupdate_password:/d /etc/imapd.conf; cat >>/etc/imapd.conf", line)
	backend.run(next())
	coordinator.until("problems: 0", "murderctl backend check be2.example.org")
}

func renameBackend(g *guide, coordinator, backend *machine) {
	next := g.steps("guides/backends.md", "Rename a backend")
	coordinator.run(next())
	backend.run(next() + next())
	coordinator.until("problems: 0", "murderctl backend check imap2.example.org")
	coordinator.run(next())

	backend.run(asMover + "'CREATE user.bert.renamed'")
	coordinator.until("imap2.example.org", "murderctl mailbox show user.bert.renamed")
}

// removeBackend retires the renamed backend.
func removeBackend(g *guide, coordinator, backend *machine) {
	next := g.steps("guides/backends.md", "Remove a backend")
	remove := strings.ReplaceAll(next(), "be2", "imap2")
	coordinator.fails(remove, "mailbox")
	coordinator.run("murderctl backend drain imap2.example.org --now --yes")

	coordinator.until("", remove)
	backend.run(next())
	coordinator.until("", next())
	coordinator.until("", "! (murderctl backend list; murderctl node list) | grep -wE 'imap2|be2'")
}
