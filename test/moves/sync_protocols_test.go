//go:build cyrus

package moves

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"murder/test/cyrus"
	"murder/test/kit/harness"
	"murder/test/kit/imapline"
	"murder/test/kit/mailuser"
	"murder/test/kit/safety"
)

// syncCommand is an IMAP command that stores a message on the synchronous backend. It has two mailboxes of its own.
type syncCommand struct {
	text   string // with TARGET and MESSAGE to fill in
	across bool   // the selected mailbox is on another backend
	full   bool   // the user is over quota

	user, source, target string
	conn                 *imapline.Conn
}

func syncCommands() []*syncCommand {
	list := []*syncCommand{
		{text: "APPEND TARGET MESSAGE"},
		{text: "APPEND TARGET {13+}\r\nTo: a@b\r\n\r\n\r\n ~MESSAGE"},
		{text: "APPEND TARGET CATENATE (TEXT MESSAGE)"},
		{text: "MOVE 1 TARGET", full: true},
	}
	for _, text := range []string{"COPY 1 TARGET", "UID COPY 1:* TARGET", "MOVE 1 TARGET", "UID MOVE 1:* TARGET",
		"REPLACE 1 TARGET MESSAGE", "UID REPLACE * TARGET MESSAGE"} {
		list = append(list, &syncCommand{text: text}, &syncCommand{text: text, across: true})
	}
	return list
}

func (c *syncCommand) String() string { return fmt.Sprintf("%q in %s of %s", c.text, c.source, c.user) }

func (c *syncCommand) removes() bool {
	return strings.Contains(c.text, "MOVE") || strings.Contains(c.text, "REPLACE")
}

func (c *syncCommand) run(id string) (imapline.Reply, error) {
	message := mailuser.Message(id, 500)
	return c.conn.Do("%s", strings.NewReplacer("TARGET", c.target, "MESSAGE", fmt.Sprintf("{%d+}\r\n%s", len(message), message)).Replace(c.text))
}

// syncProtocolSite has a session at the frontend for each command.
type syncProtocolSite struct {
	*relaySite
	commands []*syncCommand
}

func startSyncProtocolSite(t *testing.T) *syncProtocolSite {
	requireBarriers(t)
	s := &syncProtocolSite{commands: syncCommands(), relaySite: startRelaySite(t, harness.Options{Coordinators: 1, Frontends: 1},
		cyrus.Options{Backends: 3, Users: []string{"jane", "kim"}})}
	s.as(t, s.be1, "cyrus", "CREATE user.jane", "CREATE user.kim")
	for i, c := range s.commands {
		c.user, c.source, c.target = "jane", fmt.Sprint("INBOX.from", i), fmt.Sprint("INBOX.to", i)
		if c.full {
			c.user = "kim"
		}
		s.as(t, s.be1, c.user, "CREATE "+c.source, "CREATE "+c.target)
		if c.across {
			c.source = fmt.Sprint("shared", i)
			s.as(t, s.sourceOf(c), "cyrus", "CREATE "+c.source, "SETACL "+c.source+" jane lrswite")
		}
	}
	return s
}

func (s *syncProtocolSite) sourceOf(c *syncCommand) *cyrus.Node {
	if c.across {
		return s.rig.Node("be3")
	}
	return s.be1
}

// prepare makes id the only message of each source, and selects that in a new session.
func (s *syncProtocolSite) prepare(t *testing.T, id string) {
	s.as(t, s.be1, "cyrus", "SETQUOTA user.kim (STORAGE 1000)")
	message := mailuser.Message(id, 2000)
	for _, c := range s.commands {
		s.as(t, s.sourceOf(c), c.user, "SELECT "+c.source, `UID STORE 1:* +FLAGS (\Deleted)`, "CLOSE",
			fmt.Sprintf("APPEND %s {%d+}\r\n%s", c.source, len(message), message))
		conn, err := imapline.Login(s.Addr("f1", "imap"), c.user, "labpass")
		noError(t, err)
		t.Cleanup(func() { conn.Close() })
		_, err = conn.OK("SELECT %s", c.source)
		noError(t, err)
		c.conn = conn
	}
	s.as(t, s.be1, "cyrus", "SETQUOTA user.kim (STORAGE 1)")
}

func (s *relaySite) signalSyncClient(t *testing.T, sig syscall.Signal) {
	for _, pid := range must[[]int](t)(s.be1.Servers("sync_client")) {
		noError(t, syscall.Kill(pid, sig))
	}
}

func (s *syncProtocolSite) testAcknowledged(t *testing.T) {
	const id = "acknowledged"
	s.prepare(t, id) // open sessions must follow the mode
	s.awaitReplicated(t)
	s.ctl(t, "backend", "replica", "sync", s.be1.Server, "require")
	s.AwaitEqual(t)

	s.deliver(t, "jane", id, 250)
	s.wantCopies(t, s.be2, "jane", "INBOX", 1, id)
	for _, c := range s.commands {
		r, err := c.run(id)
		if err != nil || r.Status != "OK" || slices.Contains(r.Lines, "* 1 EXPUNGE") != c.removes() || !strings.Contains(fmt.Sprint(r), "UID ") {
			t.Fatalf("%s: %+v, %v", c, r, err)
		}
		s.wantCopies(t, s.be2, c.user, c.target, 1, id)
	}
}

// testUnconfirmed runs all commands at once, because the frontend admits none after the first has timed out.
func (s *syncProtocolSite) testUnconfirmed(t *testing.T) {
	const id = "unconfirmed"
	s.prepare(t, id)
	s.awaitReplicated(t) // or sync_client could stop while it has a mailbox locked
	s.signalSyncClient(t, syscall.SIGSTOP)

	var running sync.WaitGroup
	defer running.Wait()
	for _, c := range s.commands {
		running.Go(func() {
			r, err := c.run(id)
			if err == nil || len(r.Lines) != 1 || !strings.HasPrefix(r.Lines[0], "* BYE [UNAVAILABLE]") {
				t.Errorf("%s%s: %+v, %v; want only BYE", safety.If(r.Status == "OK"), c, r, err)
			}
		})
	}
	s.deliver(t, "jane", id, 451)
	running.Wait()

	s.wantCopies(t, s.be1, "jane", "INBOX", 1, id)
	for _, c := range s.commands {
		s.wantCopies(t, s.be1, c.user, c.target, 1, id)
		if !c.full {
			s.wantCopies(t, s.sourceOf(c), c.user, c.source, 1, id)
		}
	}
}

func (s *syncProtocolSite) testRefused(t *testing.T) {
	const id = "refused"
	s.prepare(t, id)

	s.deliver(t, "jane", id, 451)
	s.wantCopies(t, s.be1, "jane", "INBOX", 0, id)
	for _, c := range s.commands {
		r, err := c.run(id)
		if err != nil || r.Status != "NO" || !strings.HasPrefix(r.Text, "[UNAVAILABLE]") {
			t.Errorf("%s%s: %+v, %v", safety.If(r.Status == "OK"), c, r, err)
		}
		s.wantCopies(t, s.be1, c.user, c.target, 0, id)
	}

	s.signalSyncClient(t, syscall.SIGCONT)
	pairAwait(t, "mail is accepted again", func() error {
		reply, err := pairDeliver(s.Addr("f1", "lmtp"), "jane", id)
		return pairCheck(err == nil && reply.Code == 250, fmt.Sprint(reply, err))
	})
	s.wantCopies(t, s.be2, "jane", "INBOX", 1, id)
}

// testSwitchover has deliveries waiting for the replica nearly all the time. None may be deferred.
func (s *syncProtocolSite) testSwitchover(t *testing.T) {
	var sent atomic.Int32
	var stops []func()
	for range 3 {
		stops = append(stops, pairLoop(t, 0, func() {
			reply, err := pairDeliver(s.Addr("f1", "lmtp"), "jane", fmt.Sprint("load.", sent.Add(1)))
			if err != nil || reply.Code != 250 {
				t.Errorf("a delivery got %v, %v", reply, err)
			}
		}))
	}

	pair := &switchSite{relaySite: s.relaySite, active: s.be1, standby: s.be2}
	if status := pair.finish(t, pair.start(t)); !status.Switched {
		t.Errorf("no switchover: %+v", status)
	}
	for _, stop := range stops {
		stop()
	}

	var ids []string
	for i := range sent.Load() {
		ids = append(ids, fmt.Sprint("load.", i+1))
	}
	s.wantCopies(t, s.be1, "jane", "INBOX", 1, ids...)
	s.wantCopies(t, s.be2, "jane", "INBOX", 1, ids...)
}

func TestProtocolsWaitForTheReplica(t *testing.T) {
	t.Parallel()
	s := startSyncProtocolSite(t)
	_ = t.Run("acknowledged", s.testAcknowledged) && t.Run("unconfirmed", s.testUnconfirmed) &&
		t.Run("refused", s.testRefused) && t.Run("switchover", s.testSwitchover)
}
