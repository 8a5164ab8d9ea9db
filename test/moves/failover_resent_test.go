//go:build cyrus

package moves

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"murder/cluster/pairs/failover"
	"murder/test/kit/lmtpline"
	"murder/test/kit/mailuser"
)

// queued is a message as an MTA keeps it.
func queued(id string) string {
	return "Received: from there\r\n\tby mx (Postfix) with ESMTP id 4F1A;\r\n\tThu, 1 Jan 2026 00:00:00 +0000\r\n" + mailuser.Message(id, 6000)
}

func (s returnSite) deliverText(t *testing.T, user, text string) {
	t.Helper()
	c, err := lmtpline.Dial(s.Addr("f1", "lmtp"))
	noError(t, err)
	defer c.Close()
	pairAwait(t, "the message is accepted", func() error {
		replies, err := c.Deliver(text, user)
		noError(t, err)
		return pairCheck(replies[0].Code == 250, replies)
	})
}

func TestReturnSkipsResentMail(t *testing.T) {
	t.Parallel()
	for _, end := range []string{"rejoin", "discard"} {
		t.Run(end, func(t *testing.T) {
			t.Parallel()
			s := startReturnSite(t, "kim", "lee")
			s.as(t, s.be1, "cyrus", "CREATE user.kim", "CREATE user.kim.work", "CREATE user.lee")
			s.deliverText(t, "kim", queued("early"))
			s.replay(t)
			for _, id := range []string{"moved", "deleted", "resent", "edited", "resubmitted", "once"} {
				s.deliverText(t, "kim", queued(id))
			}
			s.deliverText(t, "lee", queued("resent"))
			s.as(t, s.be1, "kim", "SELECT INBOX", `STORE 1 +FLAGS \Deleted`, "EXPUNGE") // so a rejoin must delete the folder too
			s.failOver(t)

			for _, text := range []string{queued("moved"), queued("deleted"), queued("resent"),
				strings.Replace(queued("edited"), "fox", "cat", 1), strings.Replace(queued("resubmitted"), "4F1A", "4F1B", 1)} {
				s.deliverText(t, "kim", text)
			}
			s.as(t, s.be2, "kim", "SELECT INBOX", "MOVE 2 INBOX.work", `STORE 2 +FLAGS \Deleted`, "EXPUNGE")

			// Neither kim's copy nor a lost file stands for lee's.
			s.deliverText(t, "lee", queued("resent"))
			s.as(t, s.be2, "lee", "SELECT INBOX", `STORE 1 +FLAGS \Deleted`, "EXPUNGE")
			noError(t, os.Remove(filepath.Join(s.exec(t, s.be2, "mbpath", "user.lee"), "100001.")))

			var report failover.Report
			noError(t, json.Unmarshal([]byte(s.ctl(t, "backend", "return", s.be1.Server, "--"+end, "--yes", "-o", "json")), &report))
			if r := report.Job.Recovery; r.Messages != 4 || r.Resent != 3 || r.Left != 0 {
				t.Errorf("the return: %+v", r)
			}
			s.wantMail(t, "kim", "INBOX", "early", "resent", "edited", "resubmitted", "edited", "resubmitted", "once")
			s.wantMail(t, "kim", "INBOX.work", "moved")
			s.wantMail(t, "lee", "INBOX", "resent")
			s.refused(t, "is not fenced", "backend", "return", s.be1.Server)
			if end == "rejoin" {
				s.wantCopies(t, s.be1, "kim", "INBOX", 1, "early", "resent", "once")
			}
		})
	}
}
