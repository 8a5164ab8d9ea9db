//go:build cyrus

package moves

import (
	"strings"
	"testing"

	"murder/cluster/pairs/pairstatus"
	"murder/cluster/pairs/supervisor"
	"murder/test/cyrus"
	"murder/test/kit/harness"
)

const stoppedMetric = `murder_backend_replication_stopped{backend="be1.rig.test"}`

// wantResumed fails if a stop is still reported once markers arrive.
func (s *relaySite) wantResumed(t *testing.T) {
	t.Helper()
	s.awaitReplicated(t)
	if out, _ := s.Murderctl(t.Context(), s.at, "doctor"); strings.Contains(string(out), "has stopped") { // it exits with 1 for any problem
		t.Errorf("replication works, but doctor says:\n%s", out)
	}
}

func TestStoppedReplicationIsReported(t *testing.T) {
	t.Parallel()
	s := startRelaySite(t, harness.Options{Coordinators: 3, Frontends: 1}, cyrus.Options{NoPush: true})
	s.as(t, s.be1, "cyrus", "CREATE user.kim")
	s.at = "c2"
	host, _, _ := strings.Cut(s.Addr("c1", "csync"), ":")
	noError(t, s.be1.Extend(strings.Replace(s.imapdConf, relayHost, host, 1), s.cyrusConf))
	noError(t, s.be1.Restart())
	s.awaitReplicated(t)

	t.Run("agents are only advice", func(t *testing.T) {
		pairAwait(t, "status", func() error {
			out, err := s.Murderctl(t.Context(), s.at, "status")
			return pairCheck(err == nil && strings.Contains(string(out), "be1.rig.test uses no agent"), string(out))
		})
	})
	t.Run("an unused coordinator hangs, and is killed", func(t *testing.T) {
		noError(t, s.Pause("c3"))
		s.wantDoctor(t, "hold up logins and deliveries. One more failure", "no agent is known for be1.rig.test")
		noError(t, s.Kill("c3"))
		s.wantDoctor(t, "Mail is not affected")
		noError(t, s.Start("c3"))
		s.AwaitEqual(t)
	})
	t.Run("the coordinator in use hangs", func(t *testing.T) {
		noError(t, s.Pause("c1"))
		pairAwait(t, "status", func() error {
			out, _ := s.Murderctl(t.Context(), s.at, "status") // it exits with 1
			if strings.Contains(string(out), "not affected") {
				t.Fatalf("nothing is replicated, but status says:\n%s", out)
			}
			return pairCheck(strings.Contains(string(out), "has stopped: Cyrus is probably waiting for coordinator c1"), string(out))
		})
		pairAwait(t, "the metric", func() error { return pairCheck(s.sum(t, stoppedMetric, "c2", "c3") == 1, "not 1") })
	})
	t.Run("no quorum", func(t *testing.T) {
		noError(t, s.Pause("c3"))
		s.wantDoctor(t, "replication through the coordinators has stopped")
		noError(t, s.Resume("c3"))
		noError(t, s.Resume("c1"))
		s.wantResumed(t)
	})
	t.Run("no sync_client", func(t *testing.T) {
		noError(t, s.be1.Extend(s.imapdConf, ""))
		noError(t, s.be1.Restart())
		s.wantDoctor(t, "has stopped: sync_client is not running")
	})
}

// A rolling search index needs a channel, and Cyrus then no longer writes the default one.
func TestAdviceOnSyncLogChannels(t *testing.T) {
	t.Parallel()
	const advice = `sync_log_channels: "" squatter`
	s := startRelaySite(t, harness.Options{Coordinators: 1, Frontends: 1}, cyrus.Options{NoPush: true})
	restartWith := func(line string) {
		noError(t, s.be1.Extend(s.imapdConf+line+"\n", s.cyrusConf))
		noError(t, s.be1.Restart())
	}

	restartWith("sync_log_channels: squatter")
	s.as(t, s.be1, "cyrus", "CREATE user.kim")
	s.as(t, s.be1, "cyrus", "CREATE notices")
	s.wantDoctor(t, "has stopped", strings.ReplaceAll(advice, `"`, `\"`))
	if text := s.checked(t, s.be1); !strings.Contains(text, advice) || strings.Contains(text, "sync_host") {
		t.Errorf("want advice on the channels, and none on the connection:\n%s", text)
	}

	restartWith(advice)
	s.awaitLag(t, "markers arrive, and the unlogged change is missed", func(l supervisor.Lag) bool { return l.Stopped == "" && l.Diverged.Count > 0 })
	s.wantDoctor(t, "sync_client -L -A")
	out, _ := s.Murderctl(t.Context(), s.at, "doctor") // it exits with 1
	_, printed, _ := strings.Cut(string(out), "on "+s.be1.Server+", copy them: ")
	printed, _, _ = strings.Cut(printed, "\n")
	runShell(t, s.be1, printed)
	wantIn(t, must[string](t)(s.be2.Exec("ctl_mboxlist", "-d")), "notices", "user.kim")
	s.file(t, s.be1, "kim", "INBOX", "logged")
	s.wantResumed(t)
	s.wantCopies(t, s.be2, "kim", "INBOX", 1, "logged")
}

// The leader connects when the replica is declared, which is before the operator has the lines for imapd.conf.
func TestReplicationTurnedOnByAReload(t *testing.T) {
	t.Parallel()
	s := &replicaSite{pairSite: startPairSite(t, harness.Options{Coordinators: 1, Frontends: 1, Args: []string{"--set", "cluster.timing=wan"}},
		cyrus.Options{Users: []string{}})}
	s.declareAsync(t, s.be1.Server, s.be2.Server)
	s.awaitStatus(t, "a marker is written", func(st pairstatus.Status) bool { return st.Lag != nil && !st.Lag.Measured.IsZero() })

	noError(t, s.be1.Configure(replicateToBe2...))
	noError(t, s.be1.Reload())
	t.Cleanup(s.be1.Daemon("sync_client", "-R", "-L"))

	s.awaitStatus(t, "markers arrive", func(st pairstatus.Status) bool {
		return st.Lag != nil && st.Lag.Route == "direct" && st.Lag.Stopped == ""
	})
}
