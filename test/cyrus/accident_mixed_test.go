//go:build cyrus

package cyrus

import (
	"strings"
	"testing"

	"murder/test/kit/harness"
	"murder/test/kit/loopback"
)

// The guards that need no new state work as soon as the backends' node is upgraded. The frontend still runs the last
// release before cluster version 4.
func TestAccidentsDuringAnUpgrade(t *testing.T) {
	t.Parallel()
	Require(t)
	net, err := loopback.Claim()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { net.Release() })
	o := Options{Net: net}
	s := &site{t: t, messages: map[string]bool{}}
	args, err := ClusterArgs(o)
	s.must(err)
	today, err := harness.Binaries()
	s.must(err)
	c := harness.Start(t, harness.Options{Bin: harness.Releases[1].Programs(t), Net: net, Coordinators: 1, Frontends: 1, Args: args})
	s.must(c.Stop("c1"))
	c.Use("c1", today)
	s.must(c.Start("c1"))
	s.must(c.AwaitWhole(t.Context()))
	o.Mupdate = c.Addr("c1", "mupdate")
	s.murder = &murder{Rig: Start(t, o), cluster: c, nodes: []string{o.Mupdate}, imap: c.Addr("f1", "imap"), lmtp: c.Addr("f1", "lmtp")}
	s.be1, s.be2 = s.Node("be1"), s.Node("be2")
	s.addUser("u1", s.be1)

	repair := s.unmount(s.be1, AllData)
	s.waits(t, "u1")
	repair()

	s.admin(s.be2, "LOCALCREATE user.u1")
	s.pushAllTwice()
	out, err := c.Murderctl(t.Context(), "c1", "mailbox", "resolve", "user.u1", "--holder", s.be2.Server, "--yes")
	if err == nil || !strings.Contains(string(out)+err.Error(), "older node (f1)") {
		t.Errorf("resolve: %v, want a refusal that names f1:\n%s", err, out)
	}
	s.pushAllTwice()
	s.wantCost(cost{})
}
