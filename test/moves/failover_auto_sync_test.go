//go:build cyrus

package moves

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"murder/cluster/pairs/pairstatus"
	"murder/cluster/pairs/supervisor"
	"murder/test/cyrus"
	"murder/test/kit/harness"
	"murder/test/kit/imapline"
	"murder/test/kit/mailuser"
	"murder/test/kit/safety"
)

// The verdict before a failover, and after it.
const (
	nothingMissing = "No acknowledged mail is missing"
	nothingLost    = "the replica had all acknowledged mail"
)

func startAutoPair(t *testing.T, mode string) (autoSite, modeSite) {
	t.Helper()
	requireBarriers(t)
	s := startAutoSite(t, harness.Options{Coordinators: 1, Frontends: 1}, cyrus.Options{Users: []string{"kim"}})
	s.as(t, s.be1, "cyrus", "CREATE user.kim")
	s.awaitReplicated(t)
	s.ctl(t, "backend", "replica", "sync", s.be1.Server, mode)

	pair := modeSite{s.relaySite}
	pair.wantProtected(t, "first")
	return s, pair
}

func (s autoSite) awaitStatusText(t *testing.T, text string) {
	t.Helper()
	pairAwait(t, "status says "+text, func() error {
		out, _ := s.Murderctl(t.Context(), s.at, "status") // it exits with 1 if it finds a problem
		return pairCheck(strings.Contains(string(out), text), string(out))
	})
}

// The backend dies just after the frontend has stopped waiting for the replica, when the lag is still small.
func TestAutomaticFailoverNeedsProtection(t *testing.T) {
	t.Parallel()
	s, pair := startAutoPair(t, "prefer")
	s.signalSyncClient(t, syscall.SIGSTOP)
	s.awaitDelivery(t, "kim", "unprotected")
	s.be1.Kill()
	s.ctl(t, "backend", "replica", "auto", s.be1.Server, "--after", "2s")
	s.awaitDoctor(t, "does not fail over automatically: the pair was not protected since")
	s.wantUntouched(t)

	s.ctl(t, "backend", "replica", "auto", s.be1.Server, "--off")
	noError(t, s.be1.Start())
	pair.wantProtected(t, "protected")
	s.be1.Kill()
	s.ctl(t, "backend", "replica", "auto", s.be1.Server, "--after", "2s")
	s.awaitDelivery(t, "kim", "after")
	s.wantMail(t, "kim", "INBOX", "first", "unprotected", "protected", "after")
	s.awaitStatusText(t, nothingLost)
}

func TestProtectedPairFailsOverWhateverItsLag(t *testing.T) {
	t.Parallel()
	s, pair := startAutoPair(t, "require")
	s.signalSyncClient(t, syscall.SIGSTOP)
	pair.wantUnconfirmed(t, "kim", "deferred")
	s.awaitLag(t, "the lag is more than an asynchronous pair may have", func(lag supervisor.Lag) bool { return lag.Seconds > 16 })

	s.be1.Kill()
	s.awaitStatusText(t, nothingMissing)
	s.refused(t, nothingMissing, "backend", "fail-over", s.be1.Server, "--is-off")
	s.ctl(t, "backend", "replica", "auto", s.be1.Server, "--after", "2s")
	s.status(t, s.be1, "it has failed over", func(st pairstatus.Status) bool { return st.State == pairstatus.StateReturned })
	s.wantMail(t, "kim", "INBOX", "first")
}

func TestProtectedPairWithABrokenFenceProgram(t *testing.T) {
	t.Parallel()
	s, pair := startAutoPair(t, "prefer")
	noError(t, os.WriteFile(filepath.Join(s.dir, "broken"), nil, 0o600))
	s.be1.Kill()
	s.ctl(t, "backend", "replica", "auto", s.be1.Server, "--after", "2s")
	s.awaitDelivery(t, "kim", "after")
	s.wantMail(t, "kim", "INBOX", "first", "after")
	pair.wantEvent(t, "the fence program failed")

	s.status(t, s.be1, "it may start", func(st pairstatus.Status) bool { return st.State == pairstatus.StateReturned })
	noError(t, s.be1.Start())
	pair.awaitSync(t, s.be2, "protected")
	s.ctl(t, "backend", "replica", "auto", s.be2.Server, "--after", "2s", "--fence", "required")
	s.be2.Kill()
	st := s.status(t, s.be2, "the failover fails", func(st pairstatus.Status) bool { return st.Job != nil && st.Job.State == "failed" })
	if st.State != pairstatus.StateActive || !strings.Contains(st.Job.Error, "no power switch") {
		t.Fatalf("after the fence program has failed: %+v, %+v", st, st.Job)
	}
	s.awaitDoctor(t, "less than an hour ago")
}

func TestLostMailIsReportedUntilItIsDismissed(t *testing.T) {
	t.Parallel()
	const messages = 260 // more than one response to a trace has
	s, pair := startAutoPair(t, "prefer")
	s.signalSyncClient(t, syscall.SIGSTOP)
	for i := range messages {
		s.deliver(t, "kim", fmt.Sprint("lost", i), 250)
	}
	c := must[*imapline.Conn](t)(imapline.Login(s.Addr("f1", "imap"), "kim", "labpass"))
	defer c.Close()
	noError(t, mailuser.Fill(c, "INBOX", "saved", 1, 300))

	s.be1.Kill()
	noError(t, s.be1.Erase(cyrus.AllData))
	count := fmt.Sprintf("%d messages and 1 IMAP write were acknowledged with one copy", messages)
	s.awaitStatusText(t, count)
	s.refused(t, count, "backend", "fail-over", s.be1.Server, "--is-off")
	s.ctl(t, "backend", "fail-over", s.be1.Server, "--is-off", "--yes")

	s.ctl(t, "backend", "return", s.be1.Server, "--rejoin", "--yes", "--detach")
	s.status(t, s.be1, "it may start", func(st pairstatus.Status) bool { return st.State == pairstatus.StateReturned })
	noError(t, s.be1.Start())
	pair.awaitSync(t, s.be2, "protected")
	dismiss := "backend replica dismiss " + s.be1.Server + " --yes"
	s.wantDoctor(t, count, dismiss)
	pair.wantEvent(t, "may have lost acknowledged mail")

	listed := s.ctl(t, "trace", "--unprotected", strings.ToUpper(s.be1.Server), "-o", "plain")
	for i := range messages {
		if n := strings.Count(listed, fmt.Sprintf("\tlost%d@", i)); n != 1 {
			t.Fatalf(safety.Violation+"message %d is listed %d times:\n%s", i, n, listed)
		}
	}
	if lines := strings.Count(listed, "\n"); lines != messages+1 {
		t.Errorf("%d records are listed:\n%s", lines, listed)
	}
	s.refused(t, "not a registered backend", "trace", "--unprotected", "typo")

	s.ctl(t, strings.Fields(dismiss)...)
	pairAwait(t, "the problem has ended", func() error {
		out, _ := s.Murderctl(t.Context(), s.at, "doctor", "-o", "json") // the rig has other problems
		return pairCheck(!strings.Contains(string(out), "lost-mail"), string(out))
	})
}
