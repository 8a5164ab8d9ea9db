//go:build cyrus

package install

import (
	"os"
	"regexp"
	"strings"
	"testing"
	"time"
)

const (
	playbookLimit = 20 * time.Minute
	ansibleGuide  = "guides/ansible.md"
	// ldapPassword stands for the secrets that an inventory can have.
	ldapPassword    = "inventory-secret-7Qx"
	backupKeyPrefix = "AGE-SECRET-KEY-1"
	sudoPassword    = "sudo-secret-4Kd"
	// createOperator moves the machines' SSH key to an ordinary account, so that root cannot log in.
	createOperator = "useradd -m -s /bin/bash ops; mv .ssh ~ops; chown -R ops: ~ops"
)

var recapChanges = regexp.MustCompile(`(?m)^(\w+)\.example\.org +: ok=\d+ +changed=[1-9]`)

// ansibleSite has a machine that runs the manual's playbook commands, over SSH. Its account has no privileges there.
// On the hosts, it has sudo with a password and a strict umask.
type ansibleSite struct {
	*site
	control                  *machine
	hosts                    map[string]*machine
	build, firstInbox, patch string
	passwords                string
	log                      strings.Builder // of all runs
	secrets                  []string        // that the hosts no longer have
}

func newAnsibleSite(t *testing.T, inventory string, hosts ...string) *ansibleSite {
	s := &ansibleSite{site: newSite(t), hosts: map[string]*machine{}}
	s.control = s.bootWithPackage("control")
	s.control.run(createOperator + "; mv *.deb ~ops")
	s.control.user = "ops"
	for _, name := range hosts {
		s.freshMachine(name)
	}

	g := newGuide(t, "../..")
	next := g.steps(ansibleGuide, "Build a site")
	s.control.copyTo("../../deploy")
	s.control.run("mkdir dist; mv *.deb dist; dpkg -x dist/*.deb unpacked; ln -s unpacked/usr/bin bin")
	s.control.run("cat >sudo-password", sudoPassword)
	s.control.run("cat >.ansible.cfg", "[defaults]", "forks = 12", "interpreter_python = /usr/bin/python3",
		"internal_poll_interval = 0.01", // by default, Ansible looks for results a thousand times a second
		"become_password_file = ~/sudo-password", "[connection]", "pipelining = true")
	s.control.run("export LC_ALL=C.UTF-8\n" + strings.ReplaceAll(next(), "five-hosts", inventory))
	s.control.run(next(), password)
	s.build, s.firstInbox, s.patch = next(), next(), g.take(ansibleGuide, "Patch or upgrade every host")
	s.passwords = g.take("guides/backends.md", "With Ansible")
	g.done(ansibleGuide, "The script") // TestUnattendedScript runs that

	s.setVariables("murder_frontend_secrets: {ldap: "+ldapPassword+"}", "murder_imapd_options: {popminpoll: 0, ldap_password: "+ldapPassword+"}")
	return s
}

// freshMachine boots a host without murder. It has no package mirror, and comes back after a reboot.
func (s *ansibleSite) freshMachine(name string) *machine {
	m := s.boot(name)
	s.host(patience, "docker", "update", "--restart=unless-stopped", m.name)
	m.until("", "systemctl is-active ssh")
	m.run("rm -f /etc/apt/sources.list.d/*; : >/etc/apt/sources.list")
	m.run(createOperator+"; adduser ops sudo; chpasswd; echo 'Defaults umask=0077' >/etc/sudoers.d/strict", "ops:"+sudoPassword)
	s.hosts[name] = m
	return m
}

func (s *ansibleSite) destroy(name string) {
	s.host(patience, "docker", "rm", "-f", "-v", s.hosts[name].name)
	s.control.run("pkill -x ssh || true") // Ansible's cached connections
}

func (s *ansibleSite) setVariables(lines ...string) {
	s.control.run("mkdir -p site/group_vars; cat >>site/group_vars/all.yml", lines...)
}

// play runs a playbook with the most revealing output, and returns the hosts that it has changed.
func (s *ansibleSite) play(command string, flags ...string) string {
	s.t.Helper()
	command = strings.TrimSpace(command) + " -vvv --diff " + strings.Join(flags, " ") +
		" >play.log 2>&1 </dev/null && cat play.log || { grep -v '^<' play.log | tail -n 150; false; }"
	out := s.host(playbookLimit, "docker", "exec", "-u", s.control.user, "-w", s.control.home(), "-e", "LC_ALL=C.UTF-8", s.control.name, "bash", "-c", command)
	s.log.WriteString(out)
	s.t.Log(out[strings.LastIndex(out, "PLAY RECAP"):])

	var changed []string
	for _, match := range recapChanges.FindAllStringSubmatch(out, -1) {
		changed = append(changed, match[1])
	}
	return strings.Join(changed, " ")
}

func (s *ansibleSite) wantChanges(want string, flags ...string) {
	s.t.Helper()
	if got := s.play(s.build, flags...); got != want {
		s.t.Fatalf("the run with %q has changed the hosts %q, want %q", flags, got, want)
	}
}

// checkBackup runs a backup, and reads it with the key that the playbook has fetched. No other host may have that key.
func (s *ansibleSite) checkBackup(node string) {
	s.hosts["c2"].until("", "murderctl backup mail run")
	s.control.run(`[ "$(stat -c %a site/backup.key)" = 600 ]; rm -rf murder-mail
		ssh ` + node + `.example.org sudo -S tar -C /var/backups -c murder-mail <sudo-password | tar -x`)
	const fromCopy = " --repository murder-mail --key-file site/backup.key"
	s.control.run("bin/murderctl backup mail verify --all" + fromCopy)
	s.control.run(`bin/murderctl backup mail list jane -o json` + fromCopy + ` | grep '"messages": [1-9]'`)

	for name, m := range s.hosts {
		if name != node {
			m.run("! grep -rq " + backupKeyPrefix + " /etc/murder /etc/imapd.conf /var/lib/murder")
		}
	}
}

// checkLogs looks for the site's secrets in Ansible's output, and in the journals, where modules log their arguments.
func (s *ansibleSite) checkLogs() {
	logs, secrets := s.log.String(), append(s.secrets, "murder-join-ey", "PRIVATE KEY", ldapPassword, sudoPassword)
	secrets = append(secrets, strings.Fields(s.control.run("grep ^"+backupKeyPrefix+" site/backup.key; base64 site/backup.key"))...)
	for _, m := range s.hosts {
		journal, _ := m.shell("journalctl", "")
		logs += journal
		secrets = append(secrets, strings.Fields(m.run(`shopt -s nullglob
			for file in /etc/murder/secrets/*; do [[ $file == */last-change ]] || { cat $file; echo; base64 $file; }; done
			sed -n 's/^[a-z]*_password: //p' /etc/imapd.conf; grep -s ^jane /etc/murder/users || true`))...)
	}

	for _, secret := range secrets {
		if i := strings.Index(logs, secret); i >= 0 {
			s.t.Errorf("a log has a secret: %s", logs[max(0, i-300):i+len(secret)])
		}
	}
}

// TestAnsibleFollowsTheExamples keeps the collection's copies equal to the files that other suites test.
func TestAnsibleFollowsTheExamples(t *testing.T) {
	read := func(name string) string {
		text, err := os.ReadFile("../../deploy/" + name)
		if err != nil {
			t.Fatal(err)
		}
		return strings.NewReplacer(" = ", ": ", `"`, "").Replace(string(text))
	}
	for example, copied := range map[string]string{
		"haproxy/haproxy.cfg": "templates/haproxy.cfg.j2", "haproxy/mta.cfg": "templates/haproxy.cfg.j2",
		"postfix/main.cf": "vars/main.yml", "postfix/master.cf": "tasks/postfix.yml", "postfix/submission.cf": "tasks/postfix.yml",
	} {
		text := read("ansible/roles/murder/" + copied)
		for line := range strings.Lines(read(example)) {
			line, _, _ = strings.Cut(line, "#")
			fromInventory := strings.Contains(line, "192.0.2.") || strings.Contains(line, "example.org")
			if line = strings.TrimSpace(line); !fromInventory && !strings.Contains(text, line) {
				t.Errorf("%s lacks this line of %s: %s", copied, example, line)
			}
		}
	}
}
