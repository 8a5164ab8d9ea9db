//go:build cyrus

package moves

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"murder/cluster/pairs/switchover"
	"murder/test/cyrus"
	"murder/test/kit/harness"
	"murder/test/kit/mailuser"
)

// Equal mailboxes do not make equal servers.
func TestSwitchoverKeepsWhatIsOutsideMailboxes(t *testing.T) {
	t.Parallel()
	s := &switchSite{relaySite: startRelaySite(t, harness.Options{Coordinators: 1, Frontends: 1}, cyrus.Options{Backends: 3, Users: []string{"jane", "kim"}})}
	s.active, s.standby = s.be1, s.be2
	configure := func(imapdConf, cyrusConf string) {
		noError(t, s.be1.Extend(imapdConf, cyrusConf))
		noError(t, s.be1.Restart())
	}
	syncClient := func(args ...string) {
		_, err := s.be1.Exec("sync_client", args...)
		noError(t, err)
	}

	// This is older than the replica, and is copied as the manual and the error messages say.
	configure("", "")
	s.as(t, s.rig.Node("be3"), "cyrus", "CREATE user.kim")
	s.as(t, s.be1, "cyrus", "CREATE user.jane", "CREATE notices", "SETACL notices anyone lrsi", "SETQUOTA notices (STORAGE 1234)")
	m := mailuser.Message("notice", 500)
	s.as(t, s.be1, "kim", fmt.Sprintf("APPEND notices {%d+}\r\n%s", len(m), m), "SELECT notices", `STORE 1 +FLAGS (\Seen)`, "CLOSE")
	s.as(t, s.be1, "jane", "CREATE INBOX.filed", "SUBSCRIBE INBOX.filed")
	configure(s.imapdConf, s.cyrusConf)
	syncClient("-L", "-m", "notices", "user.jane", "user.jane.filed")

	sieve := func(commands ...string) {
		_, err := mailuser.User{Name: "jane"}.Sieve(s.active.Addr(cyrus.SievePort), commands...)
		noError(t, err)
		s.awaitReplicated(t)
	}
	put := func(name, text string) string { return fmt.Sprintf("PUTSCRIPT %q {%d+}\r\n%s", name, len(text), text) }
	sieve(put("usual", `require "fileinto"; fileinto "INBOX.filed";`), put("away", "keep;"))

	for _, id := range []string{"there", "back"} {
		sieve(`SETACTIVE "away"`)
		sieve(`SETACTIVE "usual"`)
		if status := s.finish(t, s.start(t)); !status.Switched || status.Warning != "" || status.Merged != 0 {
			t.Fatalf("%s: %+v", id, status)
		}
		s.deliver(t, "jane", id, 250)
		s.wantCopies(t, s.active, "jane", "INBOX.filed", 1, id)
		wantText(t, s.as(t, s.active, "kim", "STATUS notices (UNSEEN)"), "UNSEEN 0")
		wantText(t, s.as(t, s.active, "cyrus", "GETQUOTAROOT notices"), " 1234")
		wantText(t, s.as(t, s.active, "jane", `LSUB "" *`), "INBOX.filed")
	}
}

func TestSwitchoverThereAndBack(t *testing.T) {
	t.Parallel()
	s := &switchSite{relaySite: startRelaySite(t, harness.Options{Coordinators: 1, Frontends: 1}, cyrus.Options{Users: []string{"jane", "kim"}})}
	s.active, s.standby = s.be1, s.be2
	_ = t.Run("after jobs on the replica", s.testJobsOnTheReplica) && t.Run("POP3 and ManageSieve sessions end", s.testSessionsEnd)
}

// Debian's cyrus.conf runs cyr_expire at each start, on a replica too.
func (s *switchSite) testJobsOnTheReplica(t *testing.T) {
	s.as(t, s.be1, "cyrus", "CREATE user.jane")
	folders := []string{"INBOX.expired", "INBOX.purged"}
	for _, folder := range folders {
		s.as(t, s.be1, "jane", "CREATE "+folder)
		for id, date := range map[string]time.Time{"old": time.Now().AddDate(-1, 0, 0), "new": time.Now()} {
			m := fmt.Sprintf("Date: %s\r\nSubject: %s\r\n\r\nText\r\n", date.Format(time.RFC1123Z), id)
			s.as(t, s.be1, "jane", fmt.Sprintf("APPEND %s %q {%d+}\r\n%s", folder, date.Format("02-Jan-2006 15:04:05 -0700"), len(m), m))
		}
	}
	s.as(t, s.be1, "cyrus", `SETMETADATA user.jane.expired (/shared/vendor/cmu/cyrus-imapd/expire "30")`)
	s.deliver(t, "jane", "kept", 250)
	s.awaitReplicated(t)
	wantOnlyNew := func(n *cyrus.Node) {
		t.Helper()
		for _, folder := range folders {
			wantText(t, s.as(t, n, "jane", "STATUS "+folder+" (MESSAGES)"), "MESSAGES 1)")
		}
	}

	s.exec(t, s.be2, "cyr_expire", "-E", "3")
	s.exec(t, s.be2, "ipurge", "-f", "-d", "30", "user.jane.purged")
	wantOnlyNew(s.be2)

	// A file that the replica has lost is no reason to expunge the backend's.
	noError(t, os.Remove(filepath.Join(s.exec(t, s.be2, "mbpath", "user.jane"), "1.")))
	s.exec(t, s.be2, "reconstruct", "user.jane")
	s.wantCopies(t, s.be2, "jane", "INBOX", 0, "kept")

	if status := s.finish(t, s.start(t)); !status.Switched || status.Warning != "" {
		t.Fatalf("%+v", status)
	}
	wantOnlyNew(s.be1)
	wantOnlyNew(s.be2)
	s.wantCopies(t, s.be2, "jane", "INBOX", 1, "kept")
}

// A frontend that has missed a switchover and starts without a leader would deliver to the old server.
func TestSwitchoverRefusesAStoppedFrontend(t *testing.T) {
	t.Parallel()
	s := &switchSite{relaySite: startRelaySite(t, harness.Options{Coordinators: 1, Frontends: 2}, cyrus.Options{Users: []string{"jane"}})}
	s.active, s.standby = s.be1, s.be2
	s.as(t, s.be1, "cyrus", "CREATE user.jane")
	noError(t, s.Stop("f2"))
	s.refused(t, "murderctl node remove f2", s.command("--yes")...)
	s.wantOnlyActive(t)
	s.ctl(t, "node", "remove", "f2", "--yes")
	s.ctl(t, s.command("--yes")...)
}

func TestFailoverDuringASwitchover(t *testing.T) {
	harness.Long(t)
	t.Parallel()
	s := &switchSite{relaySite: startRelaySite(t, harness.Options{Coordinators: 1, Frontends: 1}, cyrus.Options{Users: []string{"jane", "kim"}})}
	s.active, s.standby = s.be1, s.be2
	s.as(t, s.be1, "cyrus", "CREATE user.jane", "CREATE user.kim")
	s.deliver(t, "jane", "before", 250)
	s.awaitReplicated(t)
	s.stallHold(t)
	job := s.start(t)
	s.watch(t, job, func(st switchover.Status) bool { return st.Step == "holding" })
	s.be1.Kill()
	s.ctl(t, "backend", "fail-over", s.be1.Server, "--is-off", "--yes")
	s.active, s.standby = s.be2, s.be1
	s.finish(t, job)
	s.deliver(t, "jane", "after", 250)
	s.wantCopies(t, s.be2, "jane", "INBOX", 1, "before", "after")
}

func TestSwitchoverReleasesHeldUsers(t *testing.T) {
	harness.Long(t)
	t.Parallel()
	s := &switchSite{relaySite: startRelaySite(t, harness.Options{Coordinators: 1, Frontends: 1}, cyrus.Options{Users: []string{"jane", "kim"}})}
	s.active, s.standby = s.be1, s.be2
	s.as(t, s.be1, "cyrus", "CREATE user.jane", "CREATE user.kim")
	defer s.stallHold(t)()
	job := s.start(t)
	s.watch(t, job, func(st switchover.Status) bool { return st.Step == "holding" })
	s.deliver(t, "jane", "held", 250)
	wantText(t, s.finish(t, job).Error, "is still working on")
	s.deliver(t, "jane", "released", 250)
	s.wantCopies(t, s.be1, "jane", "INBOX", 1, "held", "released")
}
