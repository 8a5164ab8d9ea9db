//go:build cyrus

package install

import (
	"fmt"
	"strings"
	"testing"
)

// leaveSite has an adopted server, its replica, and the manual's commands for leaving.
type leaveSite struct {
	*joinSite
	old, other                  *machine
	cordon, leaveHost, leaveMap string
	files                       string // those of old before the join
}

// TestLeave gives back an adopted server that has had a replica, and then adopts it again.
func TestLeave(t *testing.T) {
	s := &leaveSite{joinSite: newJoinSite(t)}
	next := func() string { return strings.TrimSpace(s.g.take("guides/standalone.md", "Undo")) }
	s.cordon, s.leaveHost, s.leaveMap = next(), next(), next()

	s.step("coordinators and a frontend", s.startCluster)
	s.old, s.other = s.cyrusHost("old"), s.cyrusHost("be1r")
	s.step("an adopted server", s.adoptOld)
	s.step("its replica leaves", s.replicaLeaves)
	s.step("it leaves", s.oldLeaves)
	s.step("it joins again", s.oldReturns)
	s.step("it leaves without the cluster", s.oldLeavesOffline)
}

func (s *leaveSite) joinAs(m *machine, name string) {
	join := s.joinCommand("murderctl backend token " + name)
	m.succeeds(strings.Replace(join, " --smtp-host smtp.example.org", "", 1)+" --yes", "problems: 0")
}

func nthMessage(user string, n int) string { return curl(user, fmt.Sprintf("'INBOX;MAILINDEX=%d'", n)) }

func (s *leaveSite) adoptOld() {
	s.old.run(`echo 'admins: cyrus' >>/etc/imapd.conf
		sed -i -E '/^\s*(nntp|http)\s/d' /etc/cyrus.conf
		for user in cyrus olga; do echo '` + password + `' | saslpasswd2 -p -c $user; done
		printf 'Subject: old\r\n\r\nOld mail.\r\n' >message
		systemctl start cyrus-imapd`)
	s.old.until("* OK", greets)
	s.old.run(curl("cyrus", " -X 'CREATE user.olga'") + curl("olga", " -X 'CREATE INBOX.Sent'") + curl("olga", "INBOX -T message"))
	s.files = s.old.run(cyrusFiles)

	s.joinAs(s.old, "old.example.org")
	s.frontend.run("murderctl user add olga", password)
	s.deliver("olga", 2)
}

func (s *leaveSite) replicaLeaves() {
	leave := s.leaveHost + " --yes"
	s.coordinator.run("murderctl backend replica sync old.example.org off") // as the manual does before it removes a replica
	s.joinAs(s.other, "be1r.example.org --replica-of old.example.org")
	s.old.run("murderctl backend join --yes")
	s.other.keeps(snapshot, func() { s.other.fails(leave, "It is the replica of old.example.org") })
	s.old.keeps(snapshot, func() {
		s.old.fails(leave+" --offline", "It has the replica", s.cordon)
		s.coordinator.run("murderctl backend replica remove old.example.org --yes\n" + s.cordon)
		s.old.fails(leave, "be1r.example.org has a copy of user.olga")
	})

	s.other.keeps(messages, func() {
		s.other.succeeds(leave, "1 inbox (user.olga) that the cluster does not use here", "is standalone")
		s.coordinator.run(strings.ReplaceAll(s.leaveMap, "old.", "be1r."))
	})
}

func (s *leaveSite) oldLeaves() {
	old, leave := s.old, s.leaveHost+" --yes"
	s.coordinator.fails(s.leaveMap, "still has the agent")
	old.fails(s.leaveMap, "on a coordinator")
	old.keeps(snapshot, func() {
		old.fails(s.leaveHost, "-mupdate_server", "2 mailboxes and 1 user (user.olga)", "repeat with --yes")
	})

	// This unit refuses to start with the restored file.
	old.run(`install -D /dev/stdin /run/systemd/system/cyrus-imapd.service.d/test.conf; systemctl daemon-reload`,
		"[Service]", "ExecStartPre=/bin/grep -q ^mupdate_server /etc/imapd.conf")
	old.keeps(cyrusFiles, func() { old.fails(leave, "Cyrus was restarted") })
	s.frontend.until("Old mail.", nthMessage("olga", 1))
	old.run("rm -r /run/systemd/system/cyrus-imapd.service.d; systemctl daemon-reload")

	secrets := old.run(`sed -n 's/^[a-z]*_password: //p' /etc/imapd.conf`)
	old.keeps(messages, func() {
		old.killAt("! grep -q ^mupdate_server /etc/imapd.conf", leave)
		old.fails("murderctl backend join --yes", "has begun to leave")
		old.killAt("test -e /var/lib/murder/removed", leave)
		old.succeeds(leave+" -o json", `"changed": true`)
		s.removeFromMap()
	})
	old.keeps(snapshot, func() { old.succeeds(leave+" -o json", `"changed": false`) })

	if files := old.run(cyrusFiles); files != s.files {
		s.t.Errorf("the files were\n%s\nand are\n%s", s.files, files)
	}
	remains := old.run(`grep -rlFf- --exclude=sasldb2 /etc /var/lib/murder* || :; ls -A /var/lib/murder; pgrep -af '^\S*murderd serve' || :
		{ sasldblistusers2; cyrus cyr_deny -l; ls /usr/local/sbin; } | grep -E 'murder|mover' || :`, strings.Fields(secrets)...)
	if remains != "" {
		s.t.Errorf("the cluster has left behind:\n%s", remains)
	}
	old.succeeds(nthMessage("olga", 2), "Message 2 for olga.")
	old.run(curl("olga", " -X 'CREATE INBOX.Alone'") + "cyrus deliver olga <message")
}

// removeFromMap checks that mail is deferred until then.
func (s *leaveSite) removeFromMap() {
	s.frontend.run("sendmail olga@example.org", "Subject: test", "", "In between.")
	s.frontend.until(`"deferred"`, "postqueue -j")
	s.frontend.run("postsuper -h ALL")

	s.coordinator.fails(strings.TrimSuffix(s.leaveMap, " --yes"), "2 mailboxes", "bounce")
	s.coordinator.succeeds(s.leaveMap+" -o json", `"changed": true`)
	s.coordinator.succeeds(s.leaveMap+" -o json", `"changed": false`)
	s.coordinator.until("", `{ for c in 'backend list' 'node list' 'node removed' 'mailbox list' doctor; do murderctl $c || :; done; } >seen 2>&1
		cat seen; grep -qw f1 seen; ! grep -E '\bold\b|be1r|olga' seen`)
}

func (s *leaveSite) oldReturns() {
	s.old.keeps(messages, func() { s.joinAs(s.old, "old.example.org") })
	s.frontend.until("INBOX.Alone", curl("olga", ""))
	s.frontend.until("In between.", "postsuper -H ALL; postqueue -f\n"+nthMessage("olga", 4))
}

// oldLeavesOffline has its mail on a partition that the files from before the join lack.
func (s *leaveSite) oldLeavesOffline() {
	old, leave := s.old, s.leaveHost+" --yes"
	old.run(`install -d -o cyrus -g mail /var/spool/cyrus/new; echo 'partition-new: /var/spool/cyrus/new' >>/etc/imapd.conf
		systemctl restart cyrus-imapd`)
	old.until("* OK", greets)
	old.run(curl("cyrus", " -X 'CREATE user.olga.New new'") + curl("olga", "INBOX.New -T message") + "systemctl stop murderd")

	old.keeps(snapshot, func() { old.fails(leave, "add --offline") })
	old.keeps(messages, func() { old.succeeds(leave+" --offline", "depend on them: partition-new.") })
	old.succeeds(curl("olga", "'INBOX.New;MAILINDEX=1'"), "Old mail.")

	s.coordinator.fails(s.cordon+"\n"+s.leaveMap, "murderctl node remove old")
	s.coordinator.succeeds("murderctl node remove old --yes\n"+s.leaveMap, "has left the cluster")
}
