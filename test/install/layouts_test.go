//go:build cyrus

package install

import (
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"murder/internal/auth/authtest"
)

// TestJoinOtherLayouts adopts a server that was built from source, and gives it a replica with RHEL's files.
func TestJoinOtherLayouts(t *testing.T) {
	s := newJoinSite(t)
	slapd := filepath.Join(t.TempDir(), "slapd")
	s.host(patience, "sh", "-ec", `mkdir "$0"; cp "$1" /etc/ldap/schema/core.schema $(ldd "$1" | grep -o '/[^ ]*') "$0"`,
		slapd, authtest.Need(t, "slapd", "slapd", "/usr/sbin"))

	s.step("coordinators and a frontend", s.startCluster)
	old, rhel := s.cyrusHost("old"), s.cyrusHost("rhel")
	old.copyTo(slapd, "testdata/source-build.sh")
	rhel.copyTo("testdata/rhel.sh")

	s.step("a build from source", func() { s.adoptSourceBuild(old) })
	s.step("the frontends' options", func() { s.followFrontendNotes(old) })
	s.step("a replica with RHEL's files", func() { s.joinRHEL(old, rhel) })
	s.step("a limit by address", func() { s.reachLoginLimit(rhel) })
}

const repeatJoin = "murderctl backend join --yes"

func addToDirectory(names string) string {
	return "for name in " + names + `; do id=${name%%.*}
		printf 'dn: l=%s\nobjectClass: device\nl: %s\ncn: %s\n' $id $id $name >directory/o=site/l=$id.ldif; done`
}

// printedAfter returns the rest of each line of a text that has a marker.
func printedAfter(marker, text string) (lines []string) {
	for _, m := range regexp.MustCompile(marker+"(.*)").FindAllStringSubmatch(text, -1) {
		lines = append(lines, m[1])
	}
	return lines
}

func (s *joinSite) adoptSourceBuild(old *machine) {
	old.run("bash -e source-build.sh; "+addToDirectory("cyrus olga newcomer")+"; saslpasswd2 -p -c cyrus", password)
	old.until("", curl("cyrus", " -X 'CREATE user.olga'"))
	old.run(curl("cyrus", " -X 'CREATE info'") + curl("cyrus", " -X 'SETACL info anyone lrp'") + "chgrp root /etc/sasldb2")

	old.fails(s.joinCommand("murderctl backend token odl.example.org"), "murderctl backend token old.example.org")
	join := s.joinCommand("murderctl backend token old.example.org") + " --yes"
	var refusal string
	old.keeps(snapshot, func() {
		refusal = old.fails(join, "cannot read /etc/sasldb2", "login murder,", "login mover,", "login old.example.org,")
	})
	old.run(strings.Join(append(printedAfter("Run: ", refusal), addToDirectory("murder mover old.example.org")), "\n"))

	// The push cannot take its lock.
	old.run("touch /var/lib/imap/murder-push.lock")
	out := old.fails(join, "maxlogins_per_host changes from 15 to 0", "imap.max_per_address = 15", "still pending")
	old.run("rm /var/lib/imap/murder-push.lock\n" + printedAfter("To retry, run: ", out)[0])
	old.until("* OK", greets)
	old.keeps(snapshot, func() { out = old.succeeds(join+" -o json", `"changed": false`) })
	if strings.Contains(out, "cyr_deny") {
		s.t.Errorf("the join advises cyr_deny:\n%s", out)
	}
}

func (s *joinSite) followFrontendNotes(old *machine) {
	// Dotted keys must precede the first table.
	settings := printedAfter("set there: ", old.succeeds("murderctl backend join", "postuser", "autocreate_post"))
	s.frontend.run("cat - /etc/murder/murderd.toml >new; cat new >/etc/murder/murderd.toml; systemctl restart murderd; murderctl wait", settings...)
	if out := old.until("problems: 0", repeatJoin); strings.Contains(out, "frontends lack") {
		s.t.Errorf("the frontends agree, but:\n%s", out)
	}

	s.frontend.run("murderctl user add olga", password)
	s.frontend.run(`python3 -c 'import smtplib
for to in "shared+info", "newcomer": smtplib.LMTP("127.0.0.1", 24).sendmail("a@example.org", to, "Subject: test\n\nWelcome.")'`)
	s.frontend.until("Welcome.", curl("olga", "'info;MAILINDEX=1'"))
	s.coordinator.until("old.example.org!", "murderctl mailbox show user.newcomer")
	s.deliver("olga", 1)
}

func (s *joinSite) joinRHEL(old, rhel *machine) {
	rhel.run("bash -e rhel.sh")
	join := s.joinCommand("murderctl backend token rhel.example.org --replica-of old.example.org") + " --yes"
	rhel.run(printedAfter("start Cyrus once: ", rhel.fails(join, "start Cyrus once: "))[0])
	rhel.run("mv /usr/lib/*/sasl2/libplain.* .")
	rhel.fails(join, "nothing was changed", "cyrus-sasl-plain")
	rhel.run("mv libplain.* /usr/lib/*/sasl2/")
	rhel.succeeds("umask 077; "+join+" -o json", "+sasl_sasldb_path: ", `"changed": true`)

	old.succeeds(repeatJoin, "problems: 0")
	s.coordinator.run("murderctl backend switch-over old.example.org --now --yes")
	s.deliver("olga", 2)
	old.until("", "grep -r 'Message 2 for olga' /var/spool/cyrus")
	rhel.succeeds(join+" -o json", `"changed": false`)
}

func (s *joinSite) reachLoginLimit(backend *machine) {
	backend.run("echo 'maxlogins_per_host: 1' >>/etc/imapd.conf; systemctl restart cyrus-imapd")
	s.frontend.until("[LIMIT]", `python3 -c 'import imaplib
password, sessions = input(), [imaplib.IMAP4("localhost") for _ in range(3)]
for session in sessions: session.login("olga", password); print(session.select())'`, password)
	s.coordinator.fails("murderctl doctor", "maxlogins_per_host has refused users", "maxlogins_per_host: 0")
	backend.fails(repeatJoin, "maxlogins_per_host can refuse logins", "refuses logins because of maxlogins_per_host")
}
