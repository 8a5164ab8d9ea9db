//go:build cyrus

package migration

import (
	"strings"
	"testing"

	"murder/test/cyrus"
	"murder/test/kit/mupdateline"
)

// The old master lets the last writer win. A push through the cluster must not win a name with a second copy of a mailbox:
// the holder may still push to the old master itself, and would be told to delete the real one.
func TestPushKeepsTheHolderWhileOldDecides(t *testing.T) {
	s := prepare(t, Options{Frontends: -1})
	holder, other := s.Node("be1"), s.Node("be2")
	for n, command := range map[*cyrus.Node]string{holder: "CREATE", other: "LOCALCREATE"} {
		c, err := n.IMAP(s.Admin())
		if err != nil {
			t.Fatal(err)
		}
		if r, err := c.Do("%s user.twice", command); err != nil || r.Status != "OK" {
			t.Fatalf("%s on %s: %+v, %v", command, n.Name, r, err)
		}
		c.Close()
	}
	s.follow()
	s.lead(true, other.Name)
	for _, step := range []struct {
		args []string
		want *cyrus.Node
	}{{[]string{"-m"}, holder}, {[]string{"-m", "-a"}, other}} {
		if out, err := other.Exec("ctl_mboxlist", step.args...); err != nil {
			t.Fatalf("ctl_mboxlist %s: %v\n%s", step.args, err, out)
		}
		c, err := mupdateline.Login(s.Cluster.Addr("c1", "mupdate"), s.Admin(), s.Password())
		if err != nil {
			t.Fatal(err)
		}
		rows, err := c.Do("FIND", "user.twice")
		c.Close()
		if err != nil || len(rows) != 1 || !strings.HasPrefix(rows[0].Location, step.want.Server+"!") {
			t.Errorf("after ctl_mboxlist %s: %+v (%v), want it on %s", step.args, rows, err, step.want.Name)
		}
	}
}
