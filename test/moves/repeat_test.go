//go:build cyrus

package moves

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"murder/test/cyrus"
	"murder/test/kit/harness"
	"murder/test/kit/lmtpline"
)

// queueEntry has neither Message-ID nor Date, and has the bytes that Cyrus changes.
func queueEntry(queueID, subject string) string {
	return fmt.Sprintf("Return-Path: <old@example.org>\r\nReceived: from there\r\n\tby mx (Postfix) with ESMTP id %s;\r\n\t%s\r\n"+
		"Subject: %s\r\nComments: gr\xf6\xdfe\r\n\r\n.dot\r\n%s\r\n%s\r\n", queueID, time.Now().Format(time.RFC1123Z), subject,
		strings.Repeat(".", 20000), strings.Repeat("x", 8188))
}

// send checks that each recipient is accepted, and for how many an earlier copy was found.
func (s *pairSite) send(t *testing.T, frontend, text string, repeats int, rcpts ...string) {
	t.Helper()
	c, err := lmtpline.Dial(s.Addr(frontend, "lmtp"))
	noError(t, err)
	defer c.Close()

	replies, err := c.Deliver(text, rcpts...)
	noError(t, err)
	all := fmt.Sprint(replies)
	if strings.Count(all, "250 2.1.5") != len(rcpts) || strings.Count(all, "Already delivered") != repeats {
		t.Errorf("%q at %s: got %s, want %d repeats", rcpts, frontend, all, repeats)
	}
}

// Cyrus suppresses nothing here, and each retry goes through another frontend than the first attempt.
func TestRetryIsStoredOnceAfterFailovers(t *testing.T) {
	t.Parallel()
	s := returnSite{startPairSite(t, harness.Options{Coordinators: 1, Frontends: 2}, cyrus.Options{Users: []string{"kim", "lee"}, NoPush: true,
		Conf: map[string][]string{"": append([]string{"duplicatesuppression: no"}, replicateToBe2[2:]...), "be1": replicateToBe2[:2]}})}
	s.declareAsync(t, s.be1.Server, s.be2.Server)
	s.as(t, s.be1, "cyrus", "CREATE user.kim", "CREATE user.kim.work", "CREATE user.kim.plus", "SETACL user.kim.plus anyone p", "CREATE user.lee",
		"CREATE notices", "SETACL notices anyone lrp", "CREATE sales", "SETACL sales anyone p", "SETACL sales lee lr")
	s.AwaitEqual(t)

	filed, partly, plus, plain := queueEntry("A", "filed"), queueEntry("B", "partly"), queueEntry("C", "plus"), queueEntry("D", "plain")
	shared, late, twin := queueEntry("E", "shared"), queueEntry("F", "late"), "Message-ID: <twin@example.org>\r\n"+queueEntry("G", "twin")
	s.send(t, "f1", filed, 0, "kim")
	s.as(t, s.be1, "kim", "SELECT INBOX", "MOVE 1 INBOX.work")
	s.send(t, "f1", partly, 0, "kim")
	s.send(t, "f1", plus, 0, "kim+plus")
	s.send(t, "f1", plain, 0, "kim")
	s.send(t, "f1", shared, 0, "+notices", "+sales")
	s.send(t, "f1", twin, 0, "lee")
	s.replay(t)
	s.send(t, "f1", late, 0, "lee")
	s.failOver(t)

	s.send(t, "f2", filed, 1, "kim")
	s.send(t, "f2", partly, 1, "lee", "kim")
	s.send(t, "f2", plus, 1, "kim", "kim+plus")
	s.send(t, "f2", plain, 2, "kim+plus", "kim", "kim+none")
	s.send(t, "f2", shared, 2, "+notices", "+sales", "lee")
	s.send(t, "f2", twin+"more\r\n", 0, "lee")
	s.send(t, "f2", strings.Replace(twin, "id G", "id H", 1), 0, "lee")
	s.send(t, "f2", twin, 1, "lee")

	s.ctl(t, "backend", "return", s.be1.Server, "--rejoin", "--yes")
	s.send(t, "f2", late, 1, "lee")

	s.be2.Kill()
	s.ctl(t, "backend", "fail-over", s.be2.Server, "--is-off", "--yes")
	s.AwaitEqual(t)
	s.send(t, "f1", partly, 2, "kim", "lee")

	s.wantMail(t, "kim", "INBOX", "partly", "plain", "plus")
	s.wantMail(t, "kim", "INBOX.work", "filed")
	s.wantMail(t, "kim", "INBOX.plus", "plus", "plain")
	s.wantMail(t, "lee", "INBOX", "twin", "partly", "shared", "twin", "twin", "late")
	s.wantMail(t, "lee", "notices", "shared")
	s.wantMail(t, "lee", "sales", "shared")
}

func (s *pairSite) testRetryAfterMove(t *testing.T) {
	s.as(t, s.be1, "cyrus", "CREATE user.u8")
	s.AwaitEqual(t)

	text := queueEntry("A", "moved")
	s.send(t, "f1", text, 0, "u8")
	s.ctl(t, "move", "user", "u8", "--to", s.be2.Server, "--yes", "--now")
	s.AwaitEqual(t)
	s.send(t, "f1", text, 1, "u8")
	s.wantMail(t, "u8", "INBOX", "moved")
}

// A copy that was stored without an acknowledgment may be missing on the replica.
func TestRetryWaitsForTheReplica(t *testing.T) {
	t.Parallel()
	s := startModeSite(t, 1, "require", "duplicatesuppression: no")
	text := strings.Replace(queueEntry("A", "retried"), time.Now().Format("2006"), "2020", 1)
	s.send(t, "f1", text, 0, "kim")
	s.send(t, "f1", text, 1, "kim")

	s.be2.Kill()
	c, err := lmtpline.Dial(s.Addr("f1", "lmtp"))
	noError(t, err)
	defer c.Close()
	if replies, err := c.Deliver(text, "kim"); err != nil || replies[0].Code != 451 {
		t.Errorf("without a replica: got %v, %v", replies, err)
	}
	s.wantCopies(t, s.be1, "kim", "INBOX", 1, "retried")
}
