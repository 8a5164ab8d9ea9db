//go:build cyrus

package backups

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"murder/test/cyrus"
	"murder/test/kit/imapline"
	"murder/test/kit/mailuser"
)

// peakMemory returns the most resident memory that a node has had, in MB.
func (s *site) peakMemory(b *testing.B, id string) (peak float64) {
	status := must[[]byte](b)(os.ReadFile(fmt.Sprintf("/proc/%d/status", s.PID(id))))
	_, value, _ := strings.Cut(string(status), "VmHWM:")
	must[int](b)(fmt.Sscan(value, &peak))
	return peak * 1024 / 1e6
}

// BenchmarkPeakMemory reports the backup node's peak memory, from its start until it has saved and verified one user.
func BenchmarkPeakMemory(b *testing.B) {
	s := startSite(b, siteOptions{})
	s.ToolTimeout = patience
	for _, c := range []struct{ messages, size int }{{100, 300}, {1, 5e6}, {1, 500e6}, {30_000, 300}, {300_000, 300}} {
		user := fmt.Sprintf("%dx%d", c.messages, c.size)
		s.as(b, s.be1, s.rig.Admin(), "CREATE user."+user)
		conn := must[*imapline.Conn](b)(mailuser.User{Name: user}.Login(s.be1.Addr(cyrus.IMAPPort)))
		conn.Patience = patience
		noError(b, mailuser.Fill(conn, "INBOX", user, c.messages, c.size))
		conn.Close()

		noError(b, s.Stop("c1"))
		noError(b, s.Start("c1"))
		noError(b, s.AwaitWhole(b.Context()))
		before := s.peakMemory(b, "c1")
		if run := s.backUp(b, user); run.Fetched != c.messages {
			b.Fatalf("got %+v", run)
		}
		s.ctl(b, "backup", "mail", "verify", user)

		peak := s.peakMemory(b, "c1")
		b.Logf("%d messages of %d bytes: %.0f MB before, %.0f MB at the peak", c.messages, c.size, before, peak)
		b.ReportMetric(peak, "MB/"+user)
	}
}
