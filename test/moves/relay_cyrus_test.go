//go:build cyrus

package moves

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"murder/test/cyrus"
	"murder/test/kit/harness"
	"murder/test/kit/safety"
)

func (s *relaySite) logins(t *testing.T, result string) float64 {
	t.Helper()
	return s.sum(t, fmt.Sprintf("murder_replication_logins_total{result=%q}", result), s.Coordinators()...)
}

// Each refused login would leak memory in Cyrus 3.6.1, and double the pause of 3.2.
func TestRelayHoldsTheReplica(t *testing.T) {
	t.Parallel()
	s := startRelaySite(t, harness.Options{Coordinators: 1, Frontends: 1}, cyrus.Options{NoPush: true, Users: []string{"kim"}})
	s.as(t, s.be1, "cyrus", "CREATE user.kim")
	wantHeld := func(state string) {
		s.wantChecked(t, "sync_client of be2.rig.test reaches a relay")
		before := s.logins(t, "inactive")
		s.awaitReplicated(t)
		s.awaitReplicated(t)
		if after := s.logins(t, "inactive"); before == 0 || after != before {
			t.Errorf("%s, the replica's logins rose from %v to %v", state, before, after)
		}
	}
	wantHeld("with an empty sync log")

	noError(t, s.Kill("c1"))
	noError(t, s.Start("c1"))
	noError(t, s.AwaitReady(t.Context(), "c1"))
	s.awaitReplicated(t)
	wantHeld("after a restart of the relay")

	s.as(t, s.be2, "cyrus", "SYNCAPPLY SUB %(USERID nobody MBOXNAME logged-while-held)", "SETQUOTA user.kim (STORAGE 1000)")
	s.as(t, s.be1, "cyrus", "SETQUOTA user.kim (STORAGE 1000)")
	wantHeld("with changes in its sync log")
	if meta := s.as(t, s.be1, "cyrus", "SYNCGET META nobody"); strings.Contains(meta, "logged-while-held") {
		t.Errorf("the replica has changed its backend: %s", meta)
	}

	s.ctl(t, "backend", "switch-over", s.be1.Server, "--now", "--yes")
	s.file(t, s.be2, "kim", "INBOX", "after")
	s.awaitReplicated(t)
	s.wantCopies(t, s.be1, "kim", "INBOX", 1, "after")
	wantText(t, s.as(t, s.be1, "cyrus", "SYNCGET META nobody"), "logged-while-held")
}

// The commands of a held backend fail. Cyrus must keep each kind of change for later.
func TestRelayKeepsChangesForAnAbsentReplica(t *testing.T) {
	t.Parallel()
	s := startRelaySite(t, harness.Options{Coordinators: 1, Frontends: 1}, cyrus.Options{NoPush: true, Users: []string{"kim"}})
	s.as(t, s.be1, "cyrus", "CREATE user.kim", "CREATE old", "SETACL old cyrus lrx")
	s.awaitReplicated(t)
	for _, c := range []struct{ change, query, want string }{
		{"CREATE notices", `LIST "" *`, "notices"},
		{"SETQUOTA user.kim (STORAGE 4321)", "GETQUOTA user.kim", "4321"},
		{"DELETE old", `LIST "" *`, "DELETED.old"},
	} {
		noError(t, s.be2.Stop())
		before := s.logins(t, "unavailable")
		s.as(t, s.be1, "cyrus", c.change)
		pairAwait(t, "sync_client retries", func() error { return pairCheck(s.logins(t, "unavailable") > before+1, "not yet") })
		noError(t, s.be2.Start())
		s.awaitReplicated(t)
		wantText(t, s.as(t, s.be2, "cyrus", c.query), c.want)
	}
}

// Cyrus deletes a sync log if the last step for it succeeds. With the cache, an unchanged user needs only RESTART.
func TestRelayKeepsALogThatEndsInRestart(t *testing.T) {
	t.Parallel()
	s := startRelaySite(t, harness.Options{Coordinators: 1, Frontends: 1}, cyrus.Options{NoPush: true, Users: []string{"kim", "lee"}})
	conf := filepath.Join(s.be1.Dir(), "conf")
	noError(t, s.be1.Extend(s.imapdConf+"sync_cache_db_path: "+conf+"/sync_cache.db\n", ""))
	noError(t, s.be1.Restart())
	replay := func(log string) error {
		noError(t, os.WriteFile(conf+"/replayed", []byte(log), 0o644))
		noError(t, os.Chmod(conf+"/replayed", 0o666)) // Cyrus locks it
		_, err := s.be1.Exec("sync_client", "-L", "-R", "-f", conf+"/replayed")
		return err
	}

	const bothUsers = "MAILBOX user.kim\nMAILBOX user.lee\n"
	onlyRestart := ""
	if cyrus.AtLeast(t, 3, 4) {
		onlyRestart = bothUsers
	}
	s.as(t, s.be1, "cyrus", "CREATE user.kim", "CREATE user.lee")
	noError(t, replay(bothUsers))
	noError(t, s.be2.Stop())
	noError(t, replay(onlyRestart))
	s.file(t, s.be1, "kim", "INBOX", "waiting")
	for range 10 { // Cyrus takes the users in random order
		if err := replay(bothUsers); err == nil {
			t.Fatal(safety.Violation + "without a replica, the mail counts as replicated")
		}
	}
	if err := replay("ANNOTATION \"\"\n"); err == nil { // Cyrus 3.2 follows it with RESTART
		t.Error("without a replica, a server annotation counts as replicated")
	}

	noError(t, s.be2.Start())
	noError(t, replay(bothUsers))
	s.wantCopies(t, s.be2, "kim", "INBOX", 1, "waiting")
}

func (s *relaySite) addPartition(t *testing.T, n *cyrus.Node, cyrusConf string) {
	dir := filepath.Join(n.Dir(), "extra")
	noError(t, os.MkdirAll(dir, 0o777))
	noError(t, os.Chmod(dir, 0o777))
	noError(t, n.Extend(s.imapdConf+"partition-extra: "+dir+"\n", cyrusConf))
	noError(t, n.Restart())
}

// Cyrus drops the shared mailboxes from its log, unless they happen to come after all the users.
func TestRelayReportsASkippedMailbox(t *testing.T) {
	t.Parallel()
	s := startRelaySite(t, harness.Options{Coordinators: 1, Frontends: 1}, cyrus.Options{NoPush: true})
	s.addPartition(t, s.be1, s.cyrusConf)
	for range 3 { // until the comparison that follows a restart has ended
		s.awaitReplicated(t)
	}

	noError(t, s.be2.Pause()) // so that the changes share a log file
	for i := range 20 {
		s.as(t, s.be1, "cyrus", fmt.Sprint("CREATE user.n", i))
	}
	s.as(t, s.be1, "cyrus", "CREATE notices extra")
	noError(t, s.be2.Resume())
	s.wantDoctor(t, "notices")
	s.wantChecked(t, "notices")
}

func TestRelayReportsARefusedMailbox(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name, mailbox string
		mail          bool
	}{{"empty inbox", "user.kim", false}, {"inbox with mail", "user.kim", true}, {"shared mailbox", "all staff", false}} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			s := startRelaySite(t, harness.Options{Coordinators: 1, Frontends: 1}, cyrus.Options{NoPush: true, Users: []string{"kim"}})
			s.addPartition(t, s.be1, "")
			s.as(t, s.be1, "cyrus", fmt.Sprintf("CREATE %q extra", c.mailbox))
			if c.mail {
				s.file(t, s.be1, "kim", "INBOX", "waiting")
			}
			before := s.logins(t, "ok")
			s.addPartition(t, s.be1, s.cyrusConf)

			s.wantDoctor(t, fmt.Sprintf(`be2.rig.test refuses mailbox \"%s\"`, c.mailbox), "partition-extra")
			s.wantChecked(t, "refuses mailbox")
			if attempts := s.logins(t, "ok") - before; attempts > 20 {
				t.Errorf("sync_client has logged in %v times", attempts)
			}

			s.addPartition(t, s.be2, s.cyrusConf)
			s.awaitReplicated(t)
			wantText(t, s.as(t, s.be2, "cyrus", `LIST "" *`), c.mailbox)
			if out, _ := s.Murderctl(t.Context(), s.at, "doctor"); strings.Contains(string(out), "replication-refused") {
				t.Errorf("after the repair:\n%s", out)
			}
		})
	}
}

// The first copy sends a folder in one command, which takes longer than replication.timeout.
func TestRelayCopiesAHugeFolder(t *testing.T) {
	harness.Long(t)
	s := startRelaySite(t, harness.Options{Coordinators: 1, Frontends: 1, Args: []string{"--set", "replication.timeout=2s"}},
		cyrus.Options{NoPush: true, Users: []string{"kim"}})
	noError(t, s.be1.Extend(s.imapdConf, ""))
	noError(t, s.be1.Restart())
	s.as(t, s.be1, "cyrus", "CREATE user.kim", "CREATE user.kim.last")
	s.file(t, s.be1, "kim", "INBOX", "many")
	s.file(t, s.be1, "kim", "INBOX.last", "one")
	for range 12 + 6 {
		s.as(t, s.be1, "kim", "SELECT INBOX", "UID COPY 1:4096 INBOX")
	}

	began := time.Now()
	_, err := s.be1.Exec("sync_client", "-L", "-A")
	noError(t, err)
	t.Logf("the copy took %v", time.Since(began))
	wantText(t, s.as(t, s.be2, "kim", "STATUS INBOX (MESSAGES)"), fmt.Sprint("MESSAGES ", 7*4096))
	s.wantCopies(t, s.be2, "kim", "INBOX.last", 1, "one")
}
