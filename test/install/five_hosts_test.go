//go:build cyrus

package install

import (
	"strings"
	"testing"
)

// The section of guides/install.md, and its number of command blocks.
const fiveHosts, fiveHostsSteps = "Five hosts", 6

// TestFiveHostsByHand types each of the manual's commands once, and counts them.
func TestFiveHostsByHand(t *testing.T) {
	s, g := newSite(t), newGuide(t, "../..")
	nodes := []*machine{s.bootWithPackage("c1"), s.bootWithPackage("c2"), s.bootWithPackage("c3")}
	stores := []*machine{s.bootWithPackage("be1"), s.bootWithPackage("be1r")}
	commands := 0
	enter := func(block string, hosts ...*machine) (out string) {
		for _, m := range hosts {
			for command := range strings.Lines(block) {
				commands++
				typed := "y" // for apt-get
				if strings.Contains(command, "user add") {
					typed = password
				}
				out = m.run(command, typed)
			}
		}
		return out
	}

	next := g.steps("guides/install.md", fiveHosts)
	enter(g.take("guides/install.md", "Install the packages"), nodes...)
	invitation := enter(next(), nodes[0])
	enter(withToken(next(), invitation), nodes[1:]...)
	invitation, join := enter(next(), nodes[0]), next()
	enter(withToken(join, invitation), stores[0])
	enter(withToken(join, enter(next(), nodes[0])), stores[1])
	enter(next(), nodes[0])
	if commands > 20 {
		t.Errorf("the site took %d commands, want at most 20", commands)
	}

	nodes[0].run("murderctl wait --for protected,voter --timeout 2m")
	nodes[0].until("No problems found", "murderctl status")
	nodes[2].run(`printf 'Subject: first\r\n\r\nFirst mail.\r\n' >message; ` + curl("jane", "INBOX -T message"))
	for _, m := range stores {
		m.run("grep -rq 'First mail' /var/spool/cyrus")
	}
	for _, m := range append(nodes, stores...) {
		m.run("! journalctl _PID=1 | grep -E 'Stopping (murderd|cyrus-imapd)'")
	}
	nodes[0].succeeds("murderctl node setup --init -o json", `"changed": false`)
}
