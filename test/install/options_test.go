//go:build cyrus

package install

import (
	"strings"
	"testing"
)

// TestPairOptions gives only the first server --smtp-host, edits its replica's imapd.conf, and then restarts and replaces
// the first server.
func TestPairOptions(t *testing.T) {
	const (
		doctor     = "murderctl doctor || true"
		noFindings = `out=$(murderctl doctor); [[ $out != *" options "* ]]`
		published  = "/run/murder-sync-watch/options.json"
	)
	s := newJoinSite(t)
	s.step("coordinators and a frontend", s.startCluster)
	backend, replica := s.cyrusHost("be1"), s.cyrusHost("be1r")
	inherits := func(m *machine, invite string) {
		m.succeeds(s.joinCommand("murderctl backend token "+invite), "problems: 0")
		m.succeeds("cyrus cyr_info conf | grep ^smtp", "smtp_backend: host", "smtp_host: smtp.example.org:25")
	}

	s.step("a replica gets its backend's MTA", func() {
		backend.succeeds(s.joinCommand(s.invite)+" --yes", "problems: 0")
		s.frontend.run(curl("cyrus", " -X 'CREATE user.jane'"))
		s.join = "murderctl backend join TOKEN --yes"
		inherits(replica, "be1r.example.org --replica-of be1.example.org")
		backend.succeeds("murderctl backend join --yes", "problems: 0")
	})
	s.step("the agent gets no secret", func() {
		backend.fails("runuser -u murder cat /etc/imapd.conf", "Permission denied")
		options := backend.until("smtp.example.org", "runuser -u murder cat "+published)
		for _, secret := range strings.Fields(backend.run(`sed -n 's/^[a-z]*_password: //p' /etc/imapd.conf`)) {
			if strings.Contains(options, secret) {
				t.Error("a password is in " + published)
			}
		}
	})
	s.step("edits by hand", func() {
		const only = `be1r.example.org: sieve_maxscripts is "9" instead of "5"`
		replica.run("echo 'sieve_maxscripts: 9' >/etc/imapd.local; echo '@include: /etc/imapd.local' >>/etc/imapd.conf")
		s.coordinator.until(only+"\n", doctor)
		s.coordinator.until(only+".", "murderctl backend switch-over be1.example.org || true")

		replica.run("echo 'readonly: yes' >>/etc/imapd.local")
		s.coordinator.until("has readonly or replicaonly", doctor)

		replica.run("sed -i 's/^readonly.*/murder_may_differ: sieve_maxscripts/' /etc/imapd.local; systemctl restart cyrus-imapd")
		replica.until("smtp.example.org", "cat "+published)
		s.coordinator.until("", noFindings)
	})
	s.step("a join's slow restart causes no failover", func() {
		s.coordinator.run("murderctl backend replica auto be1.example.org --after 20s")
		s.coordinator.until(protected, "murderctl backend replica list")
		backend.run(`sed -i '/^START {/a slow cmd="/bin/sleep 40"' /etc/cyrus.conf; grep ^slow /etc/cyrus.conf`)

		backend.succeeds("murderctl backend join --yes --smtp-host mta.example.org", "Automatic failover is suspended")
		s.coordinator.until(protected, "murderctl backend replica list")
		s.coordinator.succeeds("murderctl mailbox show user.jane", "be1.example.org!")
	})
	s.step("a new machine gets its successor's MTA", func() {
		s.coordinator.run("murderctl backend replica auto be1.example.org --off")
		s.host(patience, "docker", "rm", "-f", "-v", backend.name)
		s.coordinator.until("fail-over done", "murderctl backend fail-over be1.example.org --is-off --yes")
		inherits(s.cyrusHost("be1"), "be1.example.org --replica-of be1r.example.org")
	})
}
