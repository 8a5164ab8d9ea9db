package pop3

import (
	"strings"
	"testing"

	"murder/internal/mbox"
	"murder/proxy/login/logintest"
)

func TestQuitWaitsForTheReplicaAfterDele(t *testing.T) {
	var replica logintest.Replica
	m, ports := alices(t, maildrop("alice", echo))
	_, dial := start(t, m, ports, func(c *Config) { c.Uploads.Replication = &replica })

	for _, c := range []struct {
		state   logintest.ReplicaState
		command string
		repeat  int
		want    string
	}{
		{logintest.Late, "NOOP", 1, "+OK QUIT$"},
		{logintest.Confirming, "DELE 1", 1, "+OK QUIT$"},
		{logintest.Absent, "DELE 1", 1, "+OK QUIT$"},
		{logintest.Late, "dele 1", 1, "<EOF>$"},
		{logintest.Late, "DELE 1", 2 * maxPending, "<EOF>$"},
	} {
		replica.Set(c.state)
		p := dial()
		p.Ask("USER alice\r\nPASS secret", "+OK", "+OK", "+OK")
		p.Send(strings.Repeat(c.command+"\r\n", c.repeat) + "QUIT\r\n")
		for range c.repeat {
			p.Want("+OK " + c.command + "$")
		}
		p.Want(c.want)
	}
	if got := replica.Last(); len(got) != 1 || got[0] != (mbox.Stored{Mailbox: "user.alice", Change: mbox.ChangeMailbox}) {
		t.Errorf("waited for %v", got)
	}
}
