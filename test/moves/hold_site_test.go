//go:build cyrus

package moves

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"murder/cluster/admin"
	"murder/test/cyrus"
	"murder/test/kit/harness"
	"murder/test/kit/lmtpline"
	"murder/test/kit/loopback"
	"murder/test/kit/mailuser"
	"murder/test/kit/safety"
	"murder/test/kit/wait"
)

// pairSite is a cluster before two Cyrus backends. Its users begin on be1.
type pairSite struct {
	*harness.Cluster
	be1, be2 *cyrus.Node
	at       string // the coordinator that commands go to
}

const pairPatience = 3 * time.Minute

func startPairSite(t *testing.T, h harness.Options, o cyrus.Options) *pairSite {
	cyrus.Require(t)
	net, err := loopback.Claim()
	noError(t, err)
	t.Cleanup(func() { net.Release() })
	h.Net, o.Net = net, net
	args, err := cyrus.ClusterArgs(o)
	noError(t, err)
	h.Args = append(args, h.Args...)
	s := &pairSite{Cluster: harness.Start(t, h), at: "c1"}
	o.Mupdate, o.Users = s.Addr("c1", "mupdate"), []string{}
	rig := cyrus.Start(t, o)
	s.be1, s.be2 = rig.Node("be1"), rig.Node("be2")
	noError(t, s.AwaitBackends(t.Context()))
	return s
}

func (s *pairSite) ctl(t testing.TB, args ...string) string {
	t.Helper()
	out, err := s.Murderctl(t.Context(), s.at, args...)
	noError(t, err)
	return string(out)
}

// declareAsync declares a replica, and turns off synchronous replication and automatic failover. It returns the declaration's output.
func (s *pairSite) declareAsync(t testing.TB, backend, replica string) string {
	t.Helper()
	s.ctl(t, "backend", "replica", "sync", backend, "off")
	printed := s.ctl(t, "backend", "replica", "set", backend, "--on", replica)
	s.ctl(t, "backend", "replica", "auto", backend, "--off")
	return printed
}

// refused runs a command that must fail with a text.
func (s *pairSite) refused(t *testing.T, text string, args ...string) {
	t.Helper()
	if _, err := s.Murderctl(t.Context(), s.at, args...); err == nil || !strings.Contains(err.Error(), text) {
		t.Fatalf("%smurderctl %s: %v, want a refusal with %q", safety.If(err == nil && deletesMail(args)), strings.Join(args, " "), err, text)
	}
}

// deletesMail reports whether these murderctl arguments delete a copy of a mailbox.
func deletesMail(args []string) bool {
	return slices.Contains(args, "--discard") || slices.Contains(args, "delete-copy")
}

func pairGet[T any](t testing.TB, s *pairSite, e admin.Endpoint[admin.None, T]) (T, error) {
	client, err := s.Admin(s.at)
	noError(t, err)
	defer client.Close()
	return e.Do(t.Context(), client)
}

// pairAwait polls until check returns nil.
func pairAwait(t testing.TB, what string, check func() error) {
	t.Helper()
	wait.NoError(t, time.Duration(harness.Repeat(1, 10))*pairPatience, func() error {
		if err := check(); err != nil {
			return fmt.Errorf("waiting until %s: %w", what, err)
		}
		return nil
	})
}

// pairLoop runs step until the returned function is called, which waits for it.
func pairLoop(t *testing.T, pause time.Duration, step func()) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	wg.Go(func() {
		for ctx.Err() == nil {
			next := time.After(pause)
			step()
			select {
			case <-next:
			case <-ctx.Done():
			}
		}
	})
	stop = func() { cancel(); wg.Wait() }
	t.Cleanup(stop)
	return stop
}

func (s *pairSite) create(t *testing.T, name string) (mailuser.User, mailuser.Picture) {
	t.Helper()
	u, size := mailuser.User{Name: name}, mailuser.Small
	if harness.IsLong() {
		size = mailuser.Standard
	}
	noError(t, u.Create(addresses(s.be1), size))
	before, err := u.Picture(addresses(s.be1))
	noError(t, err)
	return u, before
}

// as runs commands as a user at a backend, and returns their untagged responses.
func (s *pairSite) as(t testing.TB, n *cyrus.Node, user string, commands ...string) string {
	t.Helper()
	c, err := mailuser.User{Name: user}.Login(n.Addr(cyrus.IMAPPort))
	noError(t, err)
	defer c.Close()
	var lines []string
	for _, command := range commands {
		r, err := c.OK("%s", command)
		if strings.HasPrefix(command, "EXAMINE ") && safety.MailboxGone(err) {
			t.Fatal(safety.Violation, err)
		}
		noError(t, err)
		lines = append(lines, r.Lines...)
	}
	return strings.Join(lines, "\n")
}

// wantCopies fails unless a mailbox has each of the messages that many times.
func (s *pairSite) wantCopies(t *testing.T, n *cyrus.Node, user, mailbox string, copies int, ids ...string) {
	t.Helper()
	subjects := s.as(t, n, user, "EXAMINE "+mailbox, "UID FETCH 1:* BODY.PEEK[HEADER.FIELDS (SUBJECT)]")
	for _, id := range ids {
		if got := strings.Count(subjects, "Subject: "+id+"\r"); got != copies {
			t.Errorf(safety.Violation+"%s of %s on %s has %s %d times, want %d", mailbox, user, n.Name, id, got, copies)
		}
	}
}

func pairDeliver(addr, user, id string) (lmtpline.Reply, error) {
	c, err := lmtpline.Dial(addr)
	if err != nil {
		return lmtpline.Reply{}, err
	}
	defer c.Close()
	replies, err := c.Deliver(mailuser.Message(id, 500), user)
	if err != nil {
		return lmtpline.Reply{}, err
	}
	return replies[0], nil
}

func (s *pairSite) deliver(t *testing.T, user, id string, want int) {
	t.Helper()
	if reply, err := pairDeliver(s.Addr("f1", "lmtp"), user, id); err != nil || reply.Code != want {
		t.Fatalf("%sdelivering %s to %s: %v, %v, want %d", safety.If(err == nil && reply.Code/100 != 4), id, user, reply, err, want)
	}
}

func (s *pairSite) traffic() mailuser.Traffic {
	return mailuser.Traffic{IMAP: s.Addr("f1", "imap"), LMTP: s.Addr("f1", "lmtp")}
}

func (s *pairSite) wantNoConflicts(t *testing.T) {
	t.Helper()
	if out := s.ctl(t, "mailbox", "conflicts", "-o", "plain"); strings.TrimSpace(out) != "" {
		t.Errorf("conflicts:\n%s", out)
	}
}

// pairCheck is an error unless ok.
func pairCheck[T any](ok bool, state T) error {
	if ok {
		return nil
	}
	return fmt.Errorf("%+v", state)
}
