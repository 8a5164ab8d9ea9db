//go:build cyrus

package install

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"murder/cmd/murderctl/backendjoin"
)

const (
	// snapshot prints all that a join changes on a host.
	snapshot = `find /etc/imapd* /etc/cyrus* /etc/murder /etc/sasldb2 /usr/local/sbin -type f -printf '%p %m %g ' -exec cksum {} \; | sort
		systemctl show -p MainPID cyrus-imapd murderd`
	cyrusFiles = `stat -c '%n %a %G' /etc/imapd.conf /etc/cyrus.conf; cat /etc/imapd.conf /etc/cyrus.conf`
	// messages prints a checksum for each message file.
	messages = `find /var/spool/cyrus -type f -name '[0-9]*.' -exec cksum {} + | cut -d' ' -f1,2 | sort`
	greets   = "exec 3<>/dev/tcp/localhost/143; head -n 1 <&3"
)

// joinSite has coordinators and a frontend, and the manual's commands for a backend.
type joinSite struct {
	*site
	g                      *guide
	coordinators           [3]*machine
	coordinator, frontend  *machine
	invite, packages, join string
}

func newJoinSite(t *testing.T) *joinSite {
	s := &joinSite{site: newSite(t), g: newGuide(t, "../..")}
	add := func() string { return strings.TrimSpace(s.g.take("guides/backends.md", "Add a backend")) }
	s.invite, s.packages, s.join = add(), add(), add()
	return s
}

// TestJoin gets from packages to a replicated backend and a switchover, and adopts a standalone server.
func TestJoin(t *testing.T) {
	s := newJoinSite(t)
	s.step("coordinators and a frontend", s.startCluster)
	backend, replica, standalone, managed := s.cyrusHost("be1"), s.cyrusHost("be1r"), s.cyrusHost("old"), s.cyrusHost("managed")
	s.step("a backend", func() { s.joinBackend(backend, replica) })
	s.step("its replica", func() { s.joinReplica(backend, replica) })
	s.step("a switchover", func() { s.switchOver(backend, replica) })
	s.step("a standalone server", func() { s.adopt(standalone) })
	s.step("printed files", func() { s.joinPrinted(managed) })
}

func (s *joinSite) install(name, command string, aliases ...string) *machine {
	release := s.currentPackage()
	m := s.boot(name, aliases...)
	m.until("", "systemctl is-system-running | grep -E 'running|degraded'")
	m.copyTo(release)
	m.run(command)
	return m
}

func (s *joinSite) cyrusHost(name string) *machine { return s.install(name, s.packages) }

func (s *joinSite) startCluster() {
	packages := s.g.take("guides/install.md", "Install the packages")
	var c [3]*machine
	for i := range c {
		c[i] = s.install(fmt.Sprint("c", i+1), packages)
	}
	startCoordinators(s.g, c)
	s.coordinators = c
	s.coordinator, s.frontend = c[1], s.install("f1", packages, "smtp")
	s.coordinator.fails(s.invite, "start a frontend first")
	startFrontend(s.g, c[0], s.frontend)
	s.frontend.run(s.g.take("guides/install.md", "Delivery") + `postconf mynetworks_style=subnet; postconf -X mynetworks; postfix reload`)
}

// joinCommand returns the manual's command with a new token.
func (s *joinSite) joinCommand(invite string) string {
	return strings.ReplaceAll(s.join, "TOKEN", token.FindString(s.coordinator.until("", invite)))
}

func (m *machine) contains(out string, parts ...string) string {
	m.t.Helper()
	for _, part := range parts {
		if !strings.Contains(out, part) {
			m.t.Fatalf("%s: %q is missing from:\n%s", m.name, part, out)
		}
	}
	return out
}

func (m *machine) succeeds(command string, parts ...string) string {
	m.t.Helper()
	return m.contains(m.run(command), parts...)
}

func (m *machine) fails(command string, parts ...string) string {
	m.t.Helper()
	out, err := m.try(command, "")
	if err == nil {
		m.t.Fatalf("%s: %s has succeeded:\n%s", m.name, command, out)
	}
	return m.contains(out, parts...)
}

// keeps fails unless a command prints the same before and after an action.
func (m *machine) keeps(command string, action func()) {
	m.t.Helper()
	before := m.run(command)
	action()
	if after := m.run(command); after != before {
		m.t.Fatalf("%s has changed from\n%s\nto\n%s", m.name, before, after)
	}
}

// killAt runs a command, and kills it with its children once a condition holds.
func (m *machine) killAt(condition, command string) {
	m.t.Helper()
	m.run("set -m; " + command + " >killed.log 2>&1 &\nuntil " + condition + "; do kill -0 $! || ! cat killed.log || exit 1; sleep 0.02; done; kill -KILL -- -$!")
}

func curl(user, rest string) string {
	return fmt.Sprintf("curl -sS -u '%s:%s' imap://localhost/%s\n", user, password, rest)
}

func (s *joinSite) joinBackend(backend, other *machine) {
	join := s.joinCommand(s.invite)
	other.keeps(snapshot, func() { other.fails(join+" --yes", "The token is for be1.example.org, but this host is be1r") })
	backend.keeps(snapshot, func() { s.t.Log(backend.fails(join, "+mupdate_server: 127.0.0.1:3905", "idled", "repeat with --yes")) })

	out := backend.succeeds(join+" --yes", "problems: 0")
	s.t.Log(out[strings.Index(out, "[1/"):])
	for _, secret := range strings.Fields(backend.run(`sed -n 's/^[a-z]*_password: //p' /etc/imapd.conf`)) {
		if strings.Contains(out+s.coordinator.run("murderctl events; journalctl")+backend.run("cat /var/lib/murder-join/*"), secret) {
			s.t.Error("a password is in the output, a log or the saved state")
		}
	}
	backend.fails("runuser -u nobody cat /etc/imapd.conf /etc/cyrus/key.pem", "imapd.conf: Permission denied", "key.pem: Permission denied")
	backend.keeps(snapshot, func() { backend.succeeds(join+" --yes", "needs no changes", "problems: 0") })
	other.fails(join+" --yes", "the token has been used")

	s.frontend.run(`printf 'Subject: shared\r\n\r\nFor the team.\r\n' >message` + "\n" +
		curl("cyrus", " -X 'CREATE user.jane'") + curl("cyrus", " -X 'CREATE user.jane.Entw&APw-rfe'") +
		curl("cyrus", ` -X 'CREATE "team news"'`) + curl("cyrus", ` -X 'SETACL "team news" jane lrswi'`) +
		curl("cyrus", ` -X 'SETQUOTA "team news" (STORAGE 5000)'`) + curl("jane", "team%20news -T message") +
		curl("cyrus", " -X 'CREATE notices'") + "for i in {1..60}; do " + curl("cyrus", ` -X "CREATE user.u$i"`) + "done")
	s.deliver("jane", 1)
	s.sizeMaxChild(backend)
}

// sizeMaxChild changes the limit while a session is open.
func (s *joinSite) sizeMaxChild(backend *machine) {
	backend.run(`mkdir -p /run/systemd/system/cyrus-imapd.service.d; cd /run/systemd/system/cyrus-imapd.service.d
		printf '[Service]\nMemoryMax=1700M\n' >memory.conf; systemctl daemon-reload`)
	backend.keeps(snapshot, func() { backend.succeeds("murderctl backend join --yes", "needs no changes") })
	backend.keeps("systemctl show -p MainPID cyrus-imapd", func() {
		backend.succeeds(greets+`; murderctl backend join --maxchild 100 --yes; printf 'a NOOP\r\n' >&3; head -n 1 <&3`, "reload Cyrus", "a OK")
		s.t.Log(backend.succeeds("murderctl backend join --maxchild auto --yes", "is 200, for 1700 MiB", "problems: 0"))
	})
	backend.keeps(snapshot, func() { backend.succeeds("murderctl backend join --maxchild auto --yes", "needs no changes") })
	s.coordinator.until(`"limit":200`, "murderctl backend list -o json | tr -d ' '")
	s.t.Log(s.coordinator.succeeds("murderctl backend status", "partition-default"))
}

// deliver sends a user's nth message through Postfix, and reads it at the frontend.
func (s *joinSite) deliver(user string, n int) {
	text := fmt.Sprintf("Message %d for %s.", n, user)
	s.frontend.run("sendmail "+user+"@example.org", "Subject: test", "", text)
	s.frontend.until(text, curl(user, fmt.Sprintf("'INBOX;MAILINDEX=%d'", n)))
}

func (s *joinSite) joinReplica(backend, replica *machine) {
	replica.run("systemctl start cyrus-imapd") // as the package does; it fails for lack of nntpd
	join := s.joinCommand(s.g.take("guides/replicas.md", "Set up a replica"))
	out := replica.succeeds(join+" --yes", "problems: 0", "next: on be1.example.org")
	s.t.Log(out[strings.Index(out, "[1/"):])

	replicate := strings.TrimSpace(s.g.take("guides/replicas.md", "Set up a replica"))
	backend.killAt(`grep -q '"through":"user' /var/lib/murder-join/state.json`, replicate)
	s.t.Log(backend.run("cat killed.log"), backend.succeeds(replicate, "resuming after user.", "copied 63 of 63", "found all mailboxes", "problems: 0"))
	backend.run(`! journalctl -u cyrus-imapd | grep "systemd.*timed out"`) // the frontend reconnects during the restart
	replica.succeeds(messages, backend.run(messages))
	replica.succeeds("cyrus quota", "5000", "team news")
}

func (s *joinSite) switchOver(backend, replica *machine) {
	s.coordinator.run("murderctl backend switch-over be1.example.org --now --yes")
	s.coordinator.succeeds("murderctl mailbox show user.jane", "be1r.example.org!")
	s.frontend.succeeds(curl("jane", "'team%20news;MAILINDEX=1'"), "For the team.")
	s.deliver("jane", 2)
	backend.until(replica.run(messages), messages)

	for _, m := range []*machine{backend, replica} {
		m.keeps(snapshot, func() { m.succeeds("murderctl backend join --yes", "problems: 0") })
	}
}

func (s *joinSite) adopt(old *machine) {
	old.run(`printf '# Our settings\nadmins: cyrus\nMaxMessageSize: 9000000\n' >/etc/imapd.local
		echo '@include: /etc/imapd.local' >>/etc/imapd.conf
		sed -i 's/^altnamespace: no/altnamespace: yes/' /etc/imapd.conf
		sed -i -E '/^\s*(nntp|http)\s/d' /etc/cyrus.conf
		echo 'allowusermoves: 1' >>/etc/imapd.conf
		for user in cyrus olga jane; do echo '` + password + `' | saslpasswd2 -p -c $user; done
		systemctl start cyrus-imapd`)
	old.until("* OK", greets)
	old.run("for name in user.olga user.olga.Sent user.jane user.gone archive; do " + curl("cyrus", ` -X "CREATE $name"`) + "done\n" +
		curl("cyrus", " -X 'SETACL user.gone cyrus x'") + curl("cyrus", " -X 'DELETE user.gone'") +
		`for i in 1 2 3; do printf "Subject: old\r\n\r\nOld mail $i.\r\n" >message; ` +
		curl("olga", "INBOX -T message") + curl("olga", "Sent -T message") + curl("jane", "INBOX -T message") + "done")

	invite := strings.ReplaceAll(s.invite, "be1", "old")
	join := s.joinCommand(invite) + " --yes"
	old.keeps(snapshot, func() { s.t.Log(old.fails(join, "altnamespace", "user.jane exists on be1r.example.org")) })
	old.run(curl("cyrus", " -X 'RENAME user.jane user.jane2'") + "sed -i 's/^altnamespace: yes/altnamespace: no/' /etc/imapd.conf")

	old.keeps(messages, func() {
		// This unit refuses to start with the new file.
		old.run(`install -D /dev/stdin /run/systemd/system/cyrus-imapd.service.d/test.conf; systemctl daemon-reload`,
			"[Service]", `ExecStartPre=/bin/sh -c '! grep -q ^mupdate_server /etc/imapd.conf'`)
		old.keeps(cyrusFiles+" /etc/imapd.local", func() { old.fails(join, "The old files are restored, and Cyrus was restarted") })
		old.until("Old mail 1.", curl("olga", "'INBOX;MAILINDEX=1'"))
		old.run("rm -r /run/systemd/system/cyrus-imapd.service.d; systemctl daemon-reload")

		old.killAt("grep -q ^mupdate_server /etc/imapd.conf", join)
		s.t.Log(old.succeeds(join, "problems: 0"))
	})
	old.succeeds("cat /etc/imapd.conf /etc/imapd.local", "@include: /etc/imapd.local", "# Our settings", "MaxMessageSize: 9000000")
	old.run("test -s /etc/imapd.conf.before-murder && ! grep ^mupdate /etc/imapd.conf.before-murder")

	s.frontend.run("murderctl user add olga", password)
	s.frontend.until("Old mail 3.", curl("olga", "'INBOX.Sent;MAILINDEX=3'"))
	s.coordinator.succeeds("murderctl mailbox list --server old.example.org", "user.jane2", "archive")
	s.deliver("olga", 4)

	s.coordinator.run("murderctl move user olga --to be1r.example.org --now --yes")
	s.frontend.until("Old mail 1.", curl("olga", "'INBOX;MAILINDEX=1'"))
}

func (s *joinSite) joinPrinted(m *machine) {
	join := s.joinCommand(strings.ReplaceAll(s.invite, "be1", "managed"))
	var setup backendjoin.Setup
	m.keeps(snapshot, func() {
		if err := json.Unmarshal([]byte(m.run(join+" --print --yes -o json 2>plan")), &setup); err != nil {
			s.t.Fatal(err)
		}
	})

	for _, f := range setup.Files {
		m.run(fmt.Sprintf(`path=%s mode=%s group=%s; mkdir -p "${path%%/*}"; cat >"$path"
			[ -z "$mode" ] || chmod "$mode" "$path"; [ -z "$group" ] || chgrp "$group" "$path"`, f.Path, f.Mode, f.Group), strings.TrimSuffix(f.Content, "\n"))
	}
	m.run(strings.Join(setup.Commands, "\n"))
	m.until("problems: 0", "murderctl backend check managed.example.org")
	m.succeeds("murderctl backend join", "needs no changes")
}
