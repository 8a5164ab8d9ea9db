package sieve

import (
	"net"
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
