//go:build cyrus

package moves

import (
	"bufio"
	"encoding/base64"
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"murder/internal/syncwatch"
	"murder/test/cyrus"
	"murder/test/kit/manual"
)

const disabledByMaster = "too many failures"

func countInLog(n *cyrus.Node, text string) int {
	return strings.Count(strings.Join(n.Log(), "\n"), text)
}

func TestSyncClientOutlastsARefusedQuota(t *testing.T) {
	t.Parallel()
	s := stopSite{modeSite: startStopSite(t), prefix: "quota"}
	quotas := filepath.Join(s.be2.Dir(), "conf", "quota")
	noError(t, os.RemoveAll(quotas))
	noError(t, os.Mkdir(quotas, 0o555))

	s.as(t, s.be1, "cyrus", "SETQUOTA user.kim (STORAGE 12345)")
	if s.be1.Release() == cyrus.Release312 { // it skips the quota, and does not crash
		pairAwait(t, "the replica refuses", func() error { return pairCheck(countInLog(s.be1, "Promoting: QUOTA") > 0, "it has not") })
		s.wantEqual(t)
		s.wantDoctor(t, `has refused the quota of \"user.kim\"`, "quota database", "restart Cyrus; then set each quota again")

		noError(t, os.Chmod(quotas, 0o777))
		noError(t, s.be2.Restart())
		s.as(t, s.be1, "cyrus", "SETQUOTA user.kim (STORAGE 12345)")
		s.wantQuotaRepaired(t)
		return
	}

	s.wantDoctor(t, `refuses the quota of \"user.kim\"`, "quota database")
	pairAwait(t, "sync_client has crashed five times", func() error {
		crashes := countInLog(s.be1, "in READY state: terminated abnormally")
		return pairCheck(crashes >= 5, crashes)
	})

	noError(t, os.Chmod(quotas, 0o777))
	s.wantQuotaRepaired(t)
}

func (s stopSite) wantQuotaRepaired(t *testing.T) {
	t.Helper()
	s.prefix = "repaired"
	s.wantEqual(t)
	wantText(t, s.as(t, s.be2, "cyrus", "GETQUOTA user.kim"), "12345")
	pairAwait(t, "doctor reports no quota", func() error {
		out, _ := s.Murderctl(t.Context(), s.at, "doctor")
		return pairCheck(!strings.Contains(string(out), "the quota of"), string(out))
	})
	if countInLog(s.be1, disabledByMaster) > 0 {
		t.Error("the master has disabled sync_client")
	}
}

// No frontend can refuse these deletions.
func TestSyncClientPassesAnOverlongName(t *testing.T) {
	t.Parallel()
	site := startStopSite(t)
	site.runStops(t, "own", func(s stopSite, t *testing.T) {
		s.fill(t, s.longName(480))
		s.during(t, func() {
			s.file(t, s.be1, "kim", "INBOX", "before")
			s.as(t, s.be1, "kim", "DELETE "+s.longName(480))
		})
	})

	s := stopSite{site, true, "shared"}
	name := "team." + strings.Repeat("x", 480)
	s.fill(t, name)
	s.during(t, func() {
		s.as(t, s.be1, "kim", "DELETE "+name)
		s.file(t, s.be1, "kim", "INBOX", "later")
	})
	if s.be1.Release() == cyrus.Release36 {
		s.wantDoctor(t, "#if-a-deleted-name-is-too-long")
		page := must[*manual.Page](t)(manual.Read("../../docs/reference/rare-repairs.md"))
		const noWatcher = "systemctl() { [ \"$2\" = murder-sync-watch ]; }\n" // this site does not run that service
		runShell(t, s.be1, noWatcher+"NAME="+s.advice(t, `DELETED\.team\.x+\.\w+`)+"\n"+must[string](t)(page.Take("If a deleted name is too long")))
		s.awaitReplicated(t)
		s.ctl(t, "mailbox", "delete-copy", name, "--at", s.be2.Server, "--force", "--yes")
	}
	s.wantEqual(t)

	noError(t, s.be2.Restart()) // the pair is then compared, with these names in the map
	s.prefix = "compared"
	s.wantEqual(t)
}

// Two restarts of Cyrus under load look like crashes. Cyrus 3.12 looks up the inbox again when it retries the whole user.
func TestSyncClientPassesTwoCrashesOnOneUser(t *testing.T) {
	t.Parallel()
	s := stopSite{startStopSite(t), true, "twice"}
	s.fill(t, "INBOX.work")
	s.during(t, func() {
		s.crashAfterLookup(t, "user.kim.work")
		s.crashAfterLookup(t, "user.kim")
		s.file(t, s.be1, "kim", "INBOX.work", "later")
	})
	s.wantEqual(t)

	if countInLog(s.be1, "has crashed on these mailboxes") == 0 {
		t.Error("the relay has refused no lookup")
	}
	if failures := countInLog(s.be1, "user replication failed"); failures > 0 {
		t.Errorf("the retry of the whole user has failed %d times", failures)
	}
}

// crashAfterLookup hangs up as be1's sync_client would, and returns when the relay has noticed.
func (s stopSite) crashAfterLookup(t *testing.T, mailbox string) {
	t.Helper()
	address := must[*net.TCPAddr](t)(net.ResolveTCPAddr("tcp", s.Addr("c1", "csync")))
	conn := must[*net.TCPConn](t)(net.DialTCP("tcp", nil, address))
	defer conn.Close()
	noError(t, conn.SetDeadline(time.Now().Add(pairPatience)))

	responses := bufio.NewReader(conn)
	login := "AUTHENTICATE PLAIN " + base64.StdEncoding.EncodeToString([]byte("\x00be1\x00labpass"))
	for _, command := range []string{login, "GET MAILBOXES (" + mailbox + ")"} {
		must[int](t)(io.WriteString(conn, command+"\r\n"))
		line := "*"
		for strings.HasPrefix(line, "*") {
			line = must[string](t)(responses.ReadString('\n'))
		}
		wantIn(t, line, "OK")
	}

	noError(t, conn.CloseWrite())
	_, _ = io.Copy(io.Discard, responses) // the relay may reset the connection
}

func TestSyncClientIsStartedAgain(t *testing.T) {
	t.Parallel()
	s := stopSite{modeSite: startStopSite(t), prefix: "restarted"}
	clients := func() []int { return must[[]int](t)(s.be1.Servers("sync_client")) }
	master := slices.Min(must[[]int](t)(s.be1.Servers("master")))
	pairAwait(t, "the master disables sync_client", func() error {
		for _, pid := range clients() {
			syscall.Kill(pid, syscall.SIGKILL)
		}
		return pairCheck(countInLog(s.be1, disabledByMaster) > 0, "it has not")
	})

	ended := make(chan error)
	go func() { ended <- syncwatch.Run(t.Context(), master, slog.New(slog.NewTextHandler(t.Output(), nil))) }()
	t.Cleanup(func() { noError(t, <-ended) })
	s.wantEqual(t)

	noError(t, s.be1.Extend(regexp.MustCompile(`sync_port: \d+`).ReplaceAllString(s.imapdConf, "sync_port: 0")+"sync_client_sync_reconnect_maxwait: 0\n", s.cyrusConf))
	seen := clients()
	s.signalSyncClient(t, syscall.SIGKILL)
	pairAwait(t, "the next sync_client, which cannot connect, is replaced too", func() error {
		seen = slices.Compact(append(seen, clients()...))
		return pairCheck(len(seen) >= 3, seen)
	})
	noError(t, s.be1.Extend(s.imapdConf, s.cyrusConf)) // only a new process reads this
	s.prefix = "reconnected"
	s.wantEqual(t)
}
