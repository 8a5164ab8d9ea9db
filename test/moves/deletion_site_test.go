//go:build cyrus

package moves

import (
	"fmt"
	"strings"
	"testing"

	"murder/cluster/moves/move"
	"murder/fsm"
	"murder/test/cyrus"
	"murder/test/kit/imapline"
	"murder/test/kit/mailuser"
	"murder/test/kit/safety"
)

// deletionSite has three backends that can replicate directly to each other. Old files are removed as soon as a move is done.
type deletionSite struct {
	cyrusMoveSite
	be1, be2, be3 *cyrus.Node
}

func startDeletionSite(t *testing.T, settings ...string) deletionSite {
	s := startCyrusMoveSite(t, 1, replicateToBe2[2:], append(settings, "move.keep=0s")...)
	return deletionSite{s, s.rig.Node("be1"), s.rig.Node("be2"), s.rig.Node("be3")}
}

func (s deletionSite) configure(t *testing.T, n *cyrus.Node, lines ...string) {
	t.Helper()
	noError(t, n.Stop())
	noError(t, n.Configure(lines...))
	noError(t, n.Start())
}

// logFor makes a backend log its changes for another.
func (s deletionSite) logFor(t *testing.T, from, to *cyrus.Node) {
	s.configure(t, from, "sync_log: yes", "sync_host: "+to.Server)
}

// feed runs sync_client until stop is called. It returns once that works.
func (s deletionSite) feed(t *testing.T, from, to *cyrus.Node) (stop func()) {
	t.Helper()
	stop = must[func()](t)(from.Background("sync_client", "-R", "-L"))
	t.Cleanup(stop)
	name := fmt.Sprint("murder-probe-feed", s.users.Add(1))
	s.admin(t, from, "LOCALCREATE "+name)
	until(t, "replication", func() bool { return s.admin(t, to, `LIST "" `+name) != "" })
	s.admin(t, from, "SYNCAPPLY LOCAL_UNMAILBOX "+name)
	until(t, "replication", func() bool { return s.admin(t, to, `LIST "" `+name) == "" })
	return stop
}

func (s deletionSite) replay(n *cyrus.Node) {
	_ = n.ReplaySyncLog() // what it does to the other server is the result
}

func (s deletionSite) as(t *testing.T, n *cyrus.Node, user string, commands ...string) string {
	t.Helper()
	return (*pairSite)(nil).as(t, n, user, commands...)
}

func (s deletionSite) admin(t *testing.T, n *cyrus.Node, commands ...string) string {
	t.Helper()
	return s.as(t, n, "cyrus", commands...)
}

func (s deletionSite) fill(t *testing.T, n *cyrus.Node, u mailuser.User, mailbox, tag string, count int) {
	t.Helper()
	c := must[*imapline.Conn](t)(u.Login(n.Addr(cyrus.IMAPPort)))
	defer c.Close()
	noError(t, mailuser.Fill(c, mailbox, u.Name+"."+tag, count, 300))
}

// user creates a user on a backend, with three messages in the inbox and in each of the folders.
func (s deletionSite) user(t *testing.T, n *cyrus.Node, folders ...string) mailuser.User {
	t.Helper()
	u := mailuser.User{Name: fmt.Sprintf("m%02d", s.users.Add(1))}
	s.admin(t, n, "CREATE "+u.Root())
	s.fill(t, n, u, "INBOX", "inbox", 3)
	for _, folder := range folders {
		s.as(t, n, u.Name, "CREATE INBOX."+folder)
		s.fill(t, n, u, "INBOX."+folder, folder, 3)
	}
	return u
}

// has reports whether a backend has a mailbox with that many messages.
func (s deletionSite) has(t *testing.T, n *cyrus.Node, mailbox string, messages int) bool {
	t.Helper()
	return strings.Contains(s.admin(t, n, `LIST "" `+mailbox+" RETURN (STATUS (MESSAGES))"), fmt.Sprintf("(MESSAGES %d)", messages))
}

func (s deletionSite) wantMessages(t *testing.T, n *cyrus.Node, mailbox string, messages int) {
	t.Helper()
	if !s.has(t, n, mailbox, messages) {
		t.Errorf(safety.Violation+"%s should have %d messages in %s: %q", n.Name, messages, mailbox, s.admin(t, n, `LIST "" `+mailbox+" RETURN (STATUS (MESSAGES))"))
	}
}

func (s deletionSite) wantFiles(t *testing.T, n *cyrus.Node, u mailuser.User, want int) {
	t.Helper()
	if got := s.messageFiles(t, n.Name, u); got != want {
		t.Errorf("%s%s has %d message files of %s, want %d: %+v", safety.If(got < want), n.Name, got, u.Name, want, s.status(u.Name))
	}
}

func (s deletionSite) run(t *testing.T, args ...string) string {
	t.Helper()
	return string(must[[]byte](t)(s.cluster.Murderctl(t.Context(), "c1", append(args, "--timeout", "2m")...)))
}

// declareAsync declares a replica that is not meant to become synchronous.
func (s deletionSite) declareAsync(t *testing.T, backend, replica string) {
	t.Helper()
	s.run(t, "backend", "replica", "sync", backend, "off")
	s.run(t, "backend", "replica", "set", backend, "--on", replica)
}

// refused runs a command that must fail with a text, and must not recommend a destructive flag.
func (s deletionSite) refused(t *testing.T, text string, args ...string) {
	t.Helper()
	out, err := s.cluster.Murderctl(t.Context(), "c1", append(args, "--timeout", "2m")...)
	said := strings.Replace(fmt.Sprint(string(out), err), strings.Join(args, " "), "", 1)
	if err == nil || !strings.Contains(said, text) {
		t.Fatalf("%smurderctl %q: %s; want a refusal with %q", safety.If(err == nil && deletesMail(args)), args, said, text)
	}
	wantNoDestructiveAdvice(t, said)
}

func wantNoDestructiveAdvice(t *testing.T, text string) {
	t.Helper()
	if strings.Contains(text, "--force") || strings.Contains(text, "--discard") {
		t.Errorf("a destructive flag is recommended: %s", text)
	}
}

func (s deletionSite) awaitFinding(t *testing.T, text string) {
	t.Helper()
	pairAwait(t, "doctor says "+text, func() error {
		out, _ := s.cluster.Murderctl(t.Context(), "c1", "doctor") // it exits with 1 if it finds a problem
		return pairCheck(strings.Contains(strings.Join(strings.Fields(string(out)), " "), text), string(out))
	})
}

// awaitRecord waits until the map has a mailbox on a backend. If it fails, it shows the mailbox's history.
func (s deletionSite) awaitRecord(t *testing.T, n *cyrus.Node, mailbox string) {
	t.Helper()
	pairAwait(t, "the map has "+mailbox+" on "+n.Server, func() error {
		record := s.run(t, "mailbox", "list", "--server", n.Server, "--consistent", "-o", "plain", mailbox)
		return pairCheck(strings.Contains(record, mailbox+"\tactive\t"), s.run(t, "mailbox", "history", mailbox))
	})
}

func (s deletionSite) pushAndReconcile(t *testing.T, n *cyrus.Node) {
	t.Helper()
	must[string](t)(n.Exec("ctl_mboxlist", "-m"))
	out, err := s.cluster.Murderctl(t.Context(), "c1", "backend", "check", n.Server, "--timeout", "2m")
	wantText(t, fmt.Sprint(string(out), err), "compared with the map")
}

// moveAndPause moves a user, and keeps the cleanup from running until cleanUp is called. That returns its error.
func (s deletionSite) moveAndPause(t *testing.T, u mailuser.User, to int) (cleanUp func() string) {
	t.Helper()
	s.at(t, u, moment{step: fsm.MoveSwitching}, func() { s.control(t, move.Pause, u) })
	plan := s.begin(t, to, u.Name)
	s.await(t, plan, move.PlanDone)
	return func() string {
		s.ctl(t, "resume", plan)
		until(t, "the cleanup", func() bool { return s.plan(plan).Leftovers == 0 })
		return s.plan(plan).Moves[0].Error
	}
}

// failOver replaces a backend that has been killed. Missing mailboxes are no error.
func (s deletionSite) failOver(t *testing.T, n *cyrus.Node) {
	t.Helper()
	_, err := s.cluster.Murderctl(t.Context(), "c1", "backend", "fail-over", n.Server, "--is-off", "--yes", "--timeout", "2m")
	if err != nil && !strings.Contains(err.Error(), "unavailable") {
		t.Fatal(err)
	}
}
