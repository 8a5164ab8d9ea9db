//go:build cyrus

package releases

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"murder/test/cyrus"
	"murder/test/kit/harness"
	"murder/test/kit/imapline"
	"murder/test/kit/loopback"
	"murder/test/kit/mailuser"
	"murder/test/kit/manual"
)

func TestMain(m *testing.M) { harness.Main(m) }

// site has its users on the old server, and a new server without any.
type site struct {
	*harness.Cluster
	t        *testing.T
	old, new *cyrus.Node
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func start(t *testing.T, from, to cyrus.Release, unix bool) *site {
	cyrus.Require(t)
	from.Require(t)
	to.Require(t)
	net, err := loopback.Claim()
	check(t, err)
	t.Cleanup(func() { _ = net.Release() })
	o := cyrus.Options{Net: net, Unix: unix, Users: []string{"jane", "kim"}, Releases: map[string]cyrus.Release{"be1": from, "be2": to},
		LoginOf: map[string]string{"be1": "be1", "be2": "be2"}}
	args, err := cyrus.ClusterArgs(o)
	check(t, err)
	for _, name := range []string{"be1", "be2"} {
		order, err := o.Releases[name].OrderArgs(name)
		check(t, err)
		args = slices.Concat(args, order, []string{"--mupdate-backend", name + ":labpass=" + name + ".rig.test"})
	}
	s := &site{t: t, Cluster: harness.Start(t, harness.Options{Net: net, Coordinators: 1, Args: append(args, "--set", "reconcile.every=1h")})}
	o.Mupdate, o.Users = s.Addr("c1", "mupdate"), []string{}
	rig := cyrus.Start(t, o)
	s.old, s.new = rig.Node("be1"), rig.Node("be2")
	check(t, s.AwaitBackends(t.Context()))
	return s
}

func addresses(n *cyrus.Node) mailuser.Backend {
	return mailuser.Backend{IMAP: n.Addr(cyrus.IMAPPort), Sieve: n.Addr(cyrus.SievePort)}
}

func (s *site) create(u mailuser.User) mailuser.Picture {
	s.t.Helper()
	check(s.t, u.Create(addresses(s.old), mailuser.Small))
	before, err := u.Picture(addresses(s.old))
	check(s.t, err)
	return before
}

// follow runs the next steps of the procedure.
func (s *site) follow(page *manual.Page, steps int) {
	s.t.Helper()
	var commands string
	for range steps {
		block, err := page.Take("Move the users to a new server")
		check(s.t, err)
		commands += block
	}

	names := strings.NewReplacer("old.example.org", s.old.Server, "new.example.org", s.new.Server)
	for line := range strings.Lines(names.Replace(commands)) {
		args := strings.Fields(line)[1:]
		out, err := s.Murderctl(s.t.Context(), "c1", args...)
		s.t.Logf("%s%s", line, out)
		if err != nil && (slices.Contains(args, "--yes") || !strings.Contains(err.Error(), "repeat with --yes")) {
			s.t.Fatalf("%v\n%s", err, out)
		}
	}
}

// wantRefused fails unless a move is refused or fails with the text.
func (s *site) wantRefused(user string, to *cyrus.Node, text string) {
	s.t.Helper()
	out, err := s.Murderctl(s.t.Context(), "c1", "move", "user", user, "--to", to.Server, "--yes")
	if said := fmt.Sprint(string(out), err); err == nil || !strings.Contains(said, text) {
		s.t.Errorf("moving %s to %s: want a failure with %q, got: %s", user, to.Name, text, said)
	}
}

// Two users who have one of everything and a shared mailbox move while mail arrives and clients work.
func TestUpgradeToLaterRelease(t *testing.T) {
	t.Parallel()
	for i, from := range cyrus.Releases {
		for _, to := range cyrus.Releases[i+1:] {
			t.Run(fmt.Sprint(from, " to ", to), func(t *testing.T) {
				t.Parallel()
				testUpgrade(t, start(t, from, to, false))
			})
		}
	}
}

func testUpgrade(t *testing.T, s *site) {
	page, err := manual.Read("../../docs/guides/upgrade-cyrus.md")
	check(t, err)
	users := []mailuser.User{{Name: "jane"}, {Name: "kim"}}
	var pictures []mailuser.Picture
	var loads []*mailuser.Load
	for _, u := range users {
		pictures = append(pictures, s.create(u))
	}
	admin, err := s.old.IMAP("cyrus")
	check(t, err)
	defer admin.Close()
	for _, command := range []string{"CREATE notices", "SETACL notices anyone lrswip"} {
		_, err = admin.OK("%s", command)
		check(t, err)
	}
	check(t, admin.Append("notices", mailuser.Message("notice", 500)))
	for _, u := range users {
		loads = append(loads, u.Start(t, mailuser.Traffic{IMAP: s.Addr("f1", "imap"), LMTP: s.Addr("f1", "lmtp")}))
	}

	for _, steps := range []int{3, 2} { // one user, then all
		for _, load := range loads {
			load.Await(t)
		}
		s.follow(page, steps)
	}
	for i, load := range loads {
		load.Await(t)
		load.Check(t, pictures[i], addresses(s.new))
	}
	s.wantRefused("jane", s.old, "older")

	s.follow(page, 1)
	s.old.Kill()
	if left := page.Left(); len(left) > 0 {
		t.Errorf("commands that this test does not run: %q", left)
	}
	c, err := imapline.Login(s.Addr("f1", "imap"), "kim", "labpass")
	check(t, err)
	defer c.Close()
	if r, err := c.OK("EXAMINE notices"); err != nil || !slices.Contains(r.Lines, "* 1 EXISTS") {
		t.Errorf("the shared mailbox: %q, %v", r.Lines, err)
	}
}

// Cyrus 3.2: imapd.c, cmd_xfer, looks the internal name up as if it were an external one. With unixhierarchysep it finds
// nothing, and reports success. The move must notice that, and leave the user as they were.
func TestRelease32CannotMoveWithUnixHierarchySep(t *testing.T) {
	t.Parallel()
	s := start(t, cyrus.Release32, cyrus.Release36, true)
	u := mailuser.User{Name: "jane", Unix: true}
	before := s.create(u)
	s.wantRefused("jane", s.new, "XFER")
	after, err := u.Picture(addresses(s.old))
	check(t, err)
	if differences := mailuser.Differences(before, after, false); len(differences) > 0 {
		t.Errorf("the user has changed: %q", differences)
	}
	c, err := imapline.Login(s.Addr("f1", "imap"), "jane", "labpass")
	check(t, err)
	defer c.Close()
	_, err = c.OK("SELECT INBOX")
	check(t, err)
}
