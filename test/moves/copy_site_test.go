//go:build cyrus

package moves

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"murder/internal/backend"
	"murder/internal/cyrusadmin"
	"murder/internal/cyrussync"
	"murder/internal/mbox"
	"murder/test/cyrus"
	"murder/test/kit/harness"
	"murder/test/kit/imapline"
	"murder/test/kit/loopback"
	"murder/test/kit/mailuser"
	"murder/test/kit/safety"
)

// copySite is one coordinator and one frontend before two Cyrus backends. Its users begin on be1.
type copySite struct {
	cluster  *harness.Cluster
	be1, be2 *cyrus.Node
	dialer   cyrusadmin.Dialer
	ns       mbox.Namespace
	dir      string
	probe    cyrussync.Probe // shared, because each new one waits
}

// startCopySite starts a site with Cyrus's old naming, or with unixhierarchysep, altnamespace, virtual domains and
// conversations. logins are the users who connect to the frontend. MURDER_CYRUS_TARGET is a newer release for be2.
func startCopySite(t *testing.T, modern bool, logins ...string) *copySite {
	cyrus.Require(t)
	net, err := loopback.Claim()
	noError(t, err)
	t.Cleanup(func() { net.Release() })
	o := cyrus.Options{Net: net, Unix: modern, Users: logins, Releases: map[string]cyrus.Release{"be2": cyrus.Release(os.Getenv("MURDER_CYRUS_TARGET"))}}
	args, err := cyrus.ClusterArgs(o)
	noError(t, err)
	if modern {
		o.Conf = map[string][]string{"": {"virtdomains: userid", "defaultdomain: rig.test", "conversations: yes"}}
		args = append(args, "--set", "namespace.virtdomains=true", "--set", "namespace.defaultdomain=rig.test")
	}
	s := &copySite{ns: mbox.Namespace{Dot: !modern, Alt: modern, Virtual: modern}}
	s.cluster = harness.Start(t, harness.Options{Net: net, Coordinators: 1, Frontends: 1, Args: args, Env: []string{"TZ=" + zoneAtNoon()}})
	o.Mupdate, o.Users = s.cluster.Addr("c1", "mupdate"), []string{} // the backends see only the administrator and the proxy
	rig := cyrus.Start(t, o)
	s.be1, s.be2, s.dir = rig.Node("be1"), rig.Node("be2"), rig.Dir
	s.dialer = cyrusadmin.Dialer{Authname: rig.Admin(), Namespace: s.ns, Settings: func(server mbox.Server) (backend.Settings, error) {
		name, _, _ := strings.Cut(string(server), ".")
		return backend.Settings{Host: rig.Node(name).Host, TLS: backend.NoTLS, Authname: rig.Admin(), Password: rig.Password()}, nil
	}}
	return s
}

// zoneAtNoon returns a time zone in which it is not night, when large folders would be copied.
func zoneAtNoon() string { return fmt.Sprintf("Etc/GMT%+d", time.Now().UTC().Hour()-12) }

func noError(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func addresses(n *cyrus.Node) mailuser.Backend {
	return mailuser.Backend{IMAP: n.Addr(cyrus.IMAPPort), Sieve: n.Addr(cyrus.SievePort)}
}

func (s *copySite) user(name string) mailuser.User {
	return mailuser.User{Name: name, Unix: s.ns.Alt, Virtual: s.ns.Virtual}
}

// create creates the standard user on be1.
func (s *copySite) create(t *testing.T, name string, size mailuser.Size) (mailuser.User, mbox.Name) {
	t.Helper()
	u := s.user(name)
	noError(t, u.Create(addresses(s.be1), size))
	return u, mbox.Name(u.Root())
}

func (s *copySite) picture(t *testing.T, u mailuser.User, n *cyrus.Node) mailuser.Picture {
	t.Helper()
	p, err := u.Picture(addresses(n))
	noError(t, err)
	return p
}

func (s *copySite) wantPicture(t *testing.T, u mailuser.User, n *cyrus.Node, want mailuser.Picture) {
	t.Helper()
	if list := mailuser.Differences(want, s.picture(t, u, n), false); len(list) > 0 {
		t.Errorf(safety.Violation+"%s has %d differences on %s:\n%s", u.Name, len(list), n.Name, strings.Join(list[:min(len(list), 10)], "\n"))
	}
}

// run runs commands as a user at a backend, and returns their untagged responses.
func (s *copySite) run(t *testing.T, n *cyrus.Node, user string, commands ...string) string {
	t.Helper()
	c := s.login(t, n, user)
	defer c.Close()
	var lines []string
	for _, command := range commands {
		r, err := c.OK("%s", command)
		noError(t, err)
		lines = append(lines, r.Lines...)
	}
	return strings.Join(lines, "\n")
}

func (s *copySite) login(t *testing.T, n *cyrus.Node, user string) *imapline.Conn {
	t.Helper()
	c, err := s.user(user).Login(n.Addr(cyrus.IMAPPort))
	noError(t, err)
	return c
}

// fill appends small messages that are unique for prefix.
func (s *copySite) fill(t *testing.T, n *cyrus.Node, user, mailbox, prefix string, count int) {
	t.Helper()
	c := s.login(t, n, user)
	defer c.Close()
	noError(t, mailuser.Fill(c, mailbox, prefix, count, 300))
}

func (s *copySite) open(t *testing.T, from, to *cyrus.Node) *cyrussync.Pair {
	t.Helper()
	p, err := cyrussync.Open(t.Context(), s.dialer, mbox.Server(from.Server), mbox.Server(to.Server))
	noError(t, err)
	t.Cleanup(p.Close)
	p.Probe = &s.probe
	return p
}

// copyAll runs a round, and checks that a second one finds nothing to do: then XFER has nothing to copy either.
func copyAll(t *testing.T, p *cyrussync.Pair, root mbox.Name) cyrussync.Round {
	t.Helper()
	first, err := p.Copy(t.Context(), root, nil)
	noError(t, err)
	second, err := p.Copy(t.Context(), root, nil)
	if err != nil || second.Equal != second.Folders || len(first.Unfinished) > 0 {
		t.Fatalf("after the round %+v, the next one is %+v, %v", first, second, err)
	}
	return first
}

// switchUser does what a move does while it holds the user.
func switchUser(ctx context.Context, p *cyrussync.Pair, root mbox.Name) (cyrussync.Summary, error) {
	before, err := p.Snapshot(ctx, root, nil)
	if err != nil {
		return before.Summary, err
	}
	if err := p.Xfer(ctx, root, p.Target.Conn().Server); err != nil {
		return before.Summary, err
	}
	differences, err := p.Finish(ctx, root, before, nil)
	if len(differences) > 0 {
		err = fmt.Errorf("differences after the switch: %q", differences)
	}
	return before.Summary, err
}

// wantNoCrash fails if a process of Cyrus has died by a signal or an assertion. SIGTERM is how XFER ends sessions.
func (s *copySite) wantNoCrash(t *testing.T) {
	t.Helper()
	for _, line := range slices.Concat(s.be1.Log(), s.be2.Log()) {
		if strings.Contains(line, "signaled to death") && !strings.Contains(line, "signal 15") || strings.Contains(line, "assertion failed") {
			t.Error(line)
		}
	}
}
