//go:build cyrus

package moves

import (
	"bufio"
	"encoding/base64"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"murder/test/cyrus"
	"murder/test/kit/harness"
	"murder/test/kit/mailuser"
	"murder/test/kit/safety"
)

// manageSieve runs commands as a user at a backend, and returns the responses to them.
func manageSieve(t *testing.T, n *cyrus.Node, user string, commands ...string) string {
	t.Helper()
	conn, err := net.Dial("tcp", n.Addr(cyrus.SievePort))
	noError(t, err)
	defer conn.Close()
	noError(t, conn.SetDeadline(time.Now().Add(pairPatience)))
	login := fmt.Sprintf(`AUTHENTICATE "PLAIN" %q`, base64.StdEncoding.EncodeToString([]byte(user+"\x00cyrus\x00labpass")))
	var out strings.Builder
	lines := bufio.NewScanner(conn)
	for i, command := range append([]string{"", login}, commands...) {
		if command != "" {
			fmt.Fprintf(conn, "%s\r\n", command)
		}
		for lines.Scan() && !strings.HasPrefix(lines.Text(), "OK") {
			if strings.HasPrefix(lines.Text(), "NO") {
				t.Fatalf("%s: %s", command, lines.Text())
			} else if i > 1 {
				out.WriteString(lines.Text() + "\n")
			}
		}
		noError(t, lines.Err())
	}
	return out.String()
}

func (s *relaySite) setScript(t *testing.T, n *cyrus.Node, user, comment string) {
	t.Helper()
	script := "# " + comment + "\r\nkeep;\r\n"
	manageSieve(t, n, user, fmt.Sprintf("PUTSCRIPT \"main\" {%d+}\r\n%s", len(script), script), `SETACTIVE "main"`)
}

func (s *pairSite) file(t *testing.T, n *cyrus.Node, user, mailbox, id string) {
	t.Helper()
	text := mailuser.Message(id, 500)
	s.as(t, n, user, fmt.Sprintf("APPEND %s {%d+}\r\n%s", mailbox, len(text), text))
}

// awaitRefusal lets a stopped server run, and returns when the relay has refused its login or its sync log.
func awaitRefusal(t *testing.T, n *cyrus.Node, run func() error) {
	t.Helper()
	count := func() int {
		log := strings.Join(n.Log(), "\n")
		return strings.Count(log, "couldn't authenticate to backend server") + strings.Count(log, "log-run failed")
	}

	before := count()
	noError(t, run())
	pairAwait(t, n.Name+" is refused", func() error { return pairCheck(count() > before, count()) })
}

// Whatever runs on a failed-over server, with no file edited, its successor does not change.
func TestFailedOverServerCannotReachItsSuccessor(t *testing.T) {
	t.Parallel()
	s := startRelaySite(t, harness.Options{Coordinators: 1, Frontends: 1}, cyrus.Options{Backends: 3, NoPush: true, Users: []string{"kim", "lee", "max"}})
	a, r, b := s.be1, s.be2, s.rig.Node("be3")
	s.as(t, a, "cyrus", "CREATE user.kim", "CREATE user.lee", "CREATE user.max")
	s.as(t, a, "kim", "CREATE INBOX.deleted", "CREATE INBOX.late", "CREATE INBOX.expired", "CREATE INBOX.reused", "DELETE INBOX.reused")
	s.file(t, a, "kim", "INBOX.expired", "old")
	s.as(t, a, "kim", "SELECT INBOX.expired", `STORE 1 +FLAGS \Deleted`, "EXPUNGE")
	s.setScript(t, a, "lee", "first")
	s.deliver(t, "max", "early", 250)
	s.awaitReplicated(t)

	r.Kill()
	s.as(t, a, "kim", "DELETE INBOX.deleted")
	s.file(t, a, "kim", "INBOX.late", "late")
	s.setScript(t, a, "lee", "late")
	s.as(t, a, "cyrus", "XFER user.max "+b.Server)
	noError(t, a.Pause())
	noError(t, r.Start())
	failOver := []string{"backend", "fail-over", a.Server, "--is-off", "--force", "--yes"} // a hung server does not count as off
	if _, err := s.Murderctl(t.Context(), s.at, failOver...); err != nil && !strings.Contains(err.Error(), "stay unavailable") {
		t.Fatal(err)
	}
	_, plan := s.Murderctl(t.Context(), s.at, "backend", "return", a.Server)
	if wantText(t, fmt.Sprint(plan), "serves no user"); strings.Contains(fmt.Sprint(plan), "sync_host") {
		t.Errorf("the plan would end replication through the relay: %v", plan)
	}

	if !strings.Contains(s.as(t, r, "kim", `LIST "" INBOX.deleted`), "deleted") {
		s.as(t, r, "kim", "CREATE INBOX.deleted")
	}
	s.as(t, r, "kim", "RENAME INBOX.late INBOX.renamed", "RENAME INBOX.expired INBOX.archive", "CREATE INBOX.reused")
	s.file(t, r, "kim", "INBOX.deleted", "after")
	s.file(t, r, "kim", "INBOX.reused", "after")
	s.setScript(t, r, "lee", "after")
	s.as(t, b, "cyrus", "XFER user.max "+r.Server)
	s.file(t, r, "max", "INBOX", "after")
	state := func() string {
		return s.as(t, r, "cyrus", `LIST "" user.* RETURN (STATUS (MESSAGES UIDNEXT UIDVALIDITY))`) + manageSieve(t, r, "lee", "LISTSCRIPTS", `GETSCRIPT "main"`) +
			s.ctl(t, "mailbox", "list", "--server", r.Server, "--consistent", "-o", "plain", "user.max*")
	}
	before := state()
	unchanged := func(accident string) {
		t.Helper()
		if after := state(); after != before {
			t.Fatalf(safety.Violation+"after %s the successor has changed from\n%s\nto\n%s", accident, before, after)
		}
	}
	// The relay holds sync_client after one attempt. A restart makes it try again.
	harmless := func(accident string) {
		t.Helper()
		a.Kill()
		awaitRefusal(t, a, a.Start)
		unchanged(accident)
	}

	awaitRefusal(t, a, a.Resume)
	unchanged("waking up")
	harmless("a boot with a deleted folder, late mail, a late script and a user who had left")
	_, err := a.Exec("cyr_expire", "-X", "0s")
	noError(t, err)
	harmless("cyr_expire")
	if out, err := a.ExecWithin(2*time.Second, "sync_client", "-L", "-A"); err == nil {
		t.Fatalf(safety.Violation+"sync_client -A has succeeded: %s", out)
	}
	harmless("sync_client -A")
	s.ctl(t, "backend", "remove", a.Server, "--yes")
	s.ctl(t, "backend", "add", a.Server)
	s.as(t, a, "cyrus", "LOCALDELETE user.kim") // what discarding a copy did, with none of its checks
	harmless("adding it again and discarding a user")
	s.deliver(t, "max", "last", 250)

	// The same log does harm without the relay.
	before = state()
	noError(t, a.Extend(strings.Join(replicateToBe2, "\n")+"\n", ""))
	a.Kill()
	for range 2 {
		out, err := a.ExecWithin(20*time.Second, "sync_client", "-L", "-R", "-1")
		t.Log(out, err) // it may give up on the conflicts
	}
	if after := s.as(t, r, "cyrus", `LIST "" user.* RETURN (STATUS (MESSAGES UIDNEXT UIDVALIDITY))`); strings.HasPrefix(before, after) {
		t.Errorf("direct replication has changed nothing, so the accidents show nothing:\n%s", after)
	}
}
