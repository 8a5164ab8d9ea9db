package sieve

import (
	"fmt"
	"net"
	"strings"
	"sync/atomic"
	"testing"

	"murder/internal/mbox"
	"murder/proxy/login/logintest"
)

func TestUploadsWaitForTheReplica(t *testing.T) {
	var replica logintest.Replica
	m, ports := alices(t, scripts("", "alice", echo))
	_, dial := start(t, m, ports, func(c *Config) {
		c.Uploads.Replication = &replica
		c.Referrals = func(net.Addr) bool { return true } // a referral would bypass the wait
	})
	p := greeted(dial)
	p.Ask(plain("", "alice", "secret"), "OK$")
	p.Ask(`PUTSCRIPT "a" "keep;"`, `OK "PUTSCRIPT`)

	replica.Set(logintest.Absent)
	p.Ask("NOOP\r\nPUTSCRIPT {1+}\r\na {7+}\r\nkeep;\r\n\r\nLISTSCRIPTS", `OK "NOOP"$`, "NO (TRYLATER)", `OK "LISTSCRIPTS"$`)
	p.Ask(`DELETESCRIPT "b"`, `OK "DELETESCRIPT`)

	replica.Set(logintest.Late)
	p.Ask("NOOP\r\nSETACTIVE \"a\"", `OK "NOOP"$`, `BYE (TRYLATER) "The last command was not confirmed`, "<EOF>$")

	p = greeted(dial)
	p.Ask(plain("", "alice", "secret"), "OK$")
	p.Ask(`DELETESCRIPT "a"`, `BYE (TRYLATER) "The last command was not confirmed`, "<EOF>$")
	if got := replica.Last(); len(got) != 1 || got[0] != (mbox.Stored{Mailbox: "user.alice", Change: mbox.ChangeUser}) {
		t.Errorf("waited for %v", got)
	}
}

func TestScriptsThatTheReplicaWouldRefuse(t *testing.T) {
	m, ports := alices(t, scripts("fileinto regex", "alice", echo))
	var queries atomic.Int32
	ports["be3"] = logintest.Backend(t, func(p *logintest.Peer) {
		queries.Add(1)
		scripts("fileinto", "x", echo)(p)
	})
	_, dial := start(t, m, ports, func(c *Config) {
		c.Uploads.Replication = new(logintest.Replica)
		c.Replica = func(mbox.Server) mbox.Server { return "be3" }
	})
	p := greeted(dial)
	p.Ask(plain("", "alice", "secret"), "OK$")

	const refusal = `NO "The script must not require these extensions, which your server's replica lacks: regex"$`
	long := "# " + strings.Repeat("x", 2*maxCommand) + "\r\nrequire \"fileinto\"; REQUIRE [\"copy\", \"regex\"];"
	p.Ask(fmt.Sprintf("NOOP\r\nputscript \"a\" {%d+}\r\n%s\r\nLISTSCRIPTS", len(long), long), `OK "NOOP"$`, refusal, `OK "LISTSCRIPTS"$`)
	p.Ask(`PUTSCRIPT "a" "require \"regex\";"`, refusal)
	p.Ask(`PUTSCRIPT "regex" "require \"fileinto\"; fileinto \"regex\";"`, `OK "PUTSCRIPT`)

	before := queries.Load()
	p.Ask(`SETACTIVE "regex"`, `OK "SETACTIVE`)
	if queries.Load() != before {
		t.Error("the replica was queried for a command without a script")
	}
}
