//go:build cyrus

package install

import (
	"fmt"
	"slices"
	"strings"
)

// patching is a site whose hosts are rebooted while mail arrives through a load balancer.
type patching struct {
	*joinSite
	mail traffic
}

// patchBlocks has the heading of each block in the upgrade guide that patchEveryHost runs.
var patchBlocks = slices.Concat(
	[]string{"Before you start", "Check the result"},
	slices.Repeat([]string{"Patch a backend and its replica"}, 6),
	slices.Repeat([]string{"Patch the coordinators", "Patch the frontends"}, 2),
)

// patchEveryHost follows "Patch every host without downtime" in guides/upgrade.md.
func (s *joinSite) patchEveryHost(active, replica *machine) {
	frontends := []*machine{s.frontend, s.secondFrontend()}
	balancer := s.startBalancer(frontends)
	p := patching{
		joinSite: s,
		mail:     startTraffic(balancer, balancer.address()),
	}

	s.coordinator.until("; protected (prefer)", p.take("Before you start"))
	p.pair(active, replica)
	p.inTurn("Patch the coordinators", s.coordinators[:], func() {})
	p.inTurn("Patch the frontends", frontends, func() { awaitBalanced(balancer) })
	s.coordinator.until("; protected (prefer)", p.take("Check the result"))
	s.g.done("guides/upgrade.md", slices.Concat(upgradeBlocks, []string{"Downgrade", "Remove"})...)

	if longest := p.mail.finish(active, replica); longest > longestPause {
		s.t.Errorf("a message took %v, want at most %v", longest, longestPause)
	}
}

func (p patching) take(heading string) string {
	return p.g.take("guides/upgrade.md", heading)
}

func (p patching) pair(active, replica *machine) {
	next := func() string { return p.take("Patch a backend and its replica") }
	for _, idle := range []*machine{replica, active} {
		p.reboot(idle, next())
		p.coordinator.until(protected, next())

		p.coordinator.run(next())
		p.coordinator.succeeds("murderctl mailbox show user.jane", idle.hostname()+"!")
		p.mail.await()
	}
}

func (p patching) inTurn(heading string, hosts []*machine, afterEach func()) {
	reboot, wait := p.take(heading), p.take(heading)
	for _, m := range hosts {
		p.reboot(m, reboot)
		m.run(wait)
		afterEach()
	}
}

// reboot runs a command that shuts a machine down. Mail must flow before the machine is started again.
func (p patching) reboot(m *machine, command string) {
	_, _ = m.try(command, "") // the shutdown can kill the shell
	p.host(patience, "docker", "wait", m.name)
	p.mail.await()

	p.power(m)
	m.until("", "{ systemctl is-system-running || true; } | grep -E 'running|degraded'")
}

func (s *joinSite) secondFrontend() *machine {
	m := s.install("f2", "apt-get install ./murder_*.deb")
	m.run(`scp -rp f1.example.org:/etc/murder/. /etc/murder/; chgrp -R murder /etc/murder
		systemctl enable --now murderd
		murderctl cluster join ` + token.FindString(s.coordinator.run("murderctl cluster token create --role frontend")))
	return m
}

// startBalancer runs HAProxy with the shipped file, and its optional port for LMTP.
func (s *joinSite) startBalancer(frontends []*machine) *machine {
	m := s.boot("balancer")
	m.until("", "systemctl is-system-running | grep -E 'running|degraded'")
	for _, f := range frontends {
		f.run("cat >>/etc/murder/murderd.toml; murderd config check; systemctl restart murderd; murderctl wait --timeout 1m",
			fmt.Sprintf(behindBalancer, f.address(), m.address()))
	}

	m.copyTo("../../deploy/haproxy/haproxy.cfg")
	m.run(fmt.Sprintf(`sed '/:24 /s/# bind/bind/; s/192.0.2.10/%s/; s/192.0.2.21/%s/; s/192.0.2.22/%s/' haproxy.cfg >/etc/haproxy/haproxy.cfg
		systemctl start haproxy`,
		m.address(), frontends[0].address(), frontends[1].address()))
	awaitBalanced(m)
	return m
}

// behindBalancer takes the addresses of the frontend and the load balancer, which also sends the mail.
const behindBalancer = `
[admin]
listen = "%[1]s:7403"
[imap]
proxies = ["%[2]s"]
[lmtp]
listen = [":24"]
proxies = ["%[2]s"]
trusted_networks = ["127.0.0.1", "%[2]s"]`

// awaitBalanced waits until HAProxy uses both frontends.
func awaitBalanced(balancer *machine) {
	balancer.until("frontend1,UP\nfrontend2,UP\n",
		`perl -MIO::Socket::UNIX -e '$s = IO::Socket::UNIX->new("/run/haproxy/admin.sock"); print $s "show stat\n"; print <$s>' | cut -d, -f2,18`)
}

// protected is a working synchronous pair in "backend replica list". The blanks tell it from "not protected".
const protected = "  protected (prefer)"

func (m *machine) hostname() string { return strings.TrimSpace(m.run("hostname")) }
func (m *machine) address() string  { return strings.Fields(m.run("hostname -I"))[0] }
