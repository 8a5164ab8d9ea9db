//go:build cyrus

package moves

import (
	"fmt"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"murder/test/kit/imapline"
	"murder/test/kit/lmtpline"
)

func TestBulkCopyFaults(t *testing.T) {
	t.Parallel()
	s := startBulkSite(t)
	s.as(t, s.other, "cyrus", "SETACL user.b0 jane lr", "SETACL user.b1 jane lr")
	s.as(t, s.be1, "jane", "CREATE INBOX.within")
	s.fill(t, s.be1, "jane", "INBOX.within", bulkMessages)
	s.fill(t, s.other, "b0", "INBOX", bulkMessages)

	t.Run("invalid message", s.testCopyOfInvalidMessage)
	for _, source := range []string{"INBOX.within", "user.b0"} {
		t.Run("quota shrinks "+source, func(t *testing.T) { s.testQuotaShrinks(t, source) })
	}
	_ = t.Run("replica fails", s.testCopyWithoutReplica) && t.Run("switchover", s.testCopyDuringSwitchover)
}

func (s bulkSite) testCopyOfInvalidMessage(t *testing.T) {
	s.fill(t, s.other, "b1", "INBOX", bulkMessages)
	c := must[*lmtpline.Conn](t)(lmtpline.Dial(s.Addr("f1", "lmtp")))
	defer c.Close()
	must[[]lmtpline.Reply](t)(c.Deliver("From: a@example.org\r\nSubject : x\r\n\r\ntext\r\n", "b1"))
	s.wantMessages(t, s.other, "b1", "INBOX", bulkMessages+1)

	target := s.newTarget(t)
	s.wantRefusedCopy(t, "user.b1", target, "invalid header")
	s.fill(t, s.other, "b1", "INBOX", 1) // it is no longer the last
	s.wantRefusedCopy(t, "user.b1", target, "invalid header")
}

// beginCopy returns when another session sees the first part. sync_client must be stopped.
func (s bulkSite) beginCopy(t *testing.T, source, target string) (c *imapline.Conn, visible int) {
	before := s.statusItem(t, s.be1, "jane", target, "MESSAGES")
	c = s.selectAsJane(t, source)
	must[string](t)(c.Send("COPY 1:* %s", target))
	until(t, "the first part is stored", func() bool {
		visible = s.statusItem(t, s.be1, "jane", target, "MESSAGES") - before
		return visible > 0
	})
	if visible == bulkMessages {
		t.Fatal("the COPY was not paced")
	}
	return c, visible
}

// wantCopyToEndWithBye skips progress reports.
func wantCopyToEndWithBye(t *testing.T, c *imapline.Conn, text string) {
	t.Helper()
	for {
		if line := must[string](t)(c.Line(bulkPatience)); !strings.HasPrefix(line, "* OK") {
			wantText(t, line, "* BYE [UNAVAILABLE] The last command "+text)
			return
		}
	}
}

func (s bulkSite) testQuotaShrinks(t *testing.T, source string) {
	target := s.newTarget(t)
	s.setQuota(t, target, "STORAGE 5000 MESSAGE 1000")
	s.awaitProtected(t)
	s.signalSyncClient(t, syscall.SIGSTOP)
	c, visible := s.beginCopy(t, source, target)
	s.setQuota(t, target, "STORAGE 1")
	s.signalSyncClient(t, syscall.SIGCONT)

	wantCopyToEndWithBye(t, c, "may have copied only some")
	s.wantMessages(t, s.be1, "jane", target, visible)
	s.wantMessages(t, s.be2, "jane", target, visible)

	s.setQuota(t, target, "STORAGE 100000")
	before := modeSite{s.relaySite}.writes(t, "replicated")
	_, result := longCommand(t, s.selectAsJane(t, source), "COPY 1:* "+target)
	wantText(t, result, "OK [COPYUID")
	if parts := (modeSite{s.relaySite}).writes(t, "replicated") - before; parts > 1 {
		t.Errorf("the retry had %v parts", parts)
	}
}

func (s bulkSite) testCopyWithoutReplica(t *testing.T) {
	target := s.newTarget(t)
	s.ctl(t, "backend", "replica", "sync", s.be1.Server, "require")
	s.awaitProtected(t)
	s.signalSyncClient(t, syscall.SIGSTOP)
	across, _ := s.beginCopy(t, "user.b0", target)
	within, _ := s.beginCopy(t, "INBOX.within", target)

	wantCopyToEndWithBye(t, across, "was not confirmed")
	wantCopyToEndWithBye(t, within, "was not confirmed")
	s.wantMessages(t, s.be1, "jane", target, 2*bulkMessages)

	s.signalSyncClient(t, syscall.SIGCONT)
	s.ctl(t, "backend", "replica", "sync", s.be1.Server, "prefer")
	s.awaitProtected(t)
	s.wantMessages(t, s.be2, "jane", target, 2*bulkMessages)
}

// A switchover needs a running sync_client, so no COPY can be paused for it. These are large enough to last until its hold.
func (s bulkSite) testCopyDuringSwitchover(t *testing.T) {
	const double = "COPY 1:* INBOX.within"
	s.as(t, s.be1, "jane", "SELECT INBOX.within", double, double, double)
	s.fill(t, s.other, "b0", "INBOX", 4*bulkMessages)
	s.awaitProtected(t)

	folder := s.newTarget(t)
	copies := []*struct {
		source, target, tag string
		count               int
		client              *imapline.Conn
	}{
		{source: "user.b0", target: folder + ".across", count: 5 * bulkMessages},
		{source: "INBOX.within", target: folder + ".within", count: 8 * bulkMessages},
	}
	for _, c := range copies {
		s.as(t, s.be1, "jane", "CREATE "+c.target)
		c.client = s.selectAsJane(t, c.source)
		c.client.Patience = bulkPatience // the response is read only after the switchover
		c.tag = must[string](t)(c.client.Send("COPY 1:* %s", c.target))
		until(t, "the first part is stored", func() bool { return s.statusItem(t, s.be1, "jane", c.target, "MESSAGES") > 0 })
	}

	pair := &switchSite{relaySite: s.relaySite, active: s.be1, standby: s.be2}
	status := pair.finish(t, pair.start(t))
	if strings.Contains(status.Error, "is still working on") { // on a slow machine; the manual says to start it again
		until(t, "both copies are stored", func() bool {
			return s.statusItem(t, s.be1, "jane", copies[0].target, "MESSAGES") == copies[0].count &&
				s.statusItem(t, s.be1, "jane", copies[1].target, "MESSAGES") == copies[1].count
		})
		status = pair.finish(t, pair.start(t))
	}
	if !status.Switched || status.Merged > 0 {
		t.Errorf("the switchover: %+v", status)
	}
	for _, c := range copies {
		wantText(t, must[imapline.Reply](t)(c.client.Answer(c.tag)).Text, fmt.Sprintf(" 1:%d 1:%[1]d] Completed", c.count))
		s.wantMessages(t, s.be2, "jane", c.target, c.count)
		must[imapline.Reply](t)(c.client.OK("FETCH 1 UID"))
	}

	met := regexp.MustCompile(`done=\d+ messages=\d+ to=\S+switchover\S+`).FindAllString(s.Logs(1000), -1)
	if t.Log("the hold began at", met); len(met) == 0 {
		t.Skip("both commands had sent their last part before the hold")
	}
}
