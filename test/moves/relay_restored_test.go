//go:build cyrus

package moves

import (
	"fmt"
	"strings"
	"testing"

	"murder/cluster/pairs/supervisor"
	"murder/test/cyrus"
	"murder/test/kit/harness"
)

const olderData = "has older data than its replica"

// restoreSite has a backup of be1. Since then jane has got mail, revoked a right, and created two folders, one under an earlier name.
type restoreSite struct {
	switchSite
	backup cyrus.Volume
}

func startRestoreSite(t *testing.T, coordinators int) *restoreSite {
	s := new(restoreSite)
	s.relaySite = startRelaySite(t, harness.Options{Coordinators: coordinators, Frontends: 1}, cyrus.Options{Users: []string{"jane", "lee"}})
	s.active, s.standby = s.be1, s.be2
	s.as(t, s.be1, "cyrus", "CREATE user.jane")
	s.as(t, s.be1, "jane", "CREATE INBOX.private", "SETACL INBOX.private lee lr", "CREATE INBOX.again", "DELETE INBOX.again")
	s.file(t, s.be1, "jane", "INBOX", "early")

	s.be1.Kill()
	s.backup = must[cyrus.Volume](t)(s.be1.Snapshot(cyrus.AllData))
	noError(t, s.be1.Start())

	s.as(t, s.be1, "jane", "DELETEACL INBOX.private lee", "CREATE INBOX.again", "CREATE INBOX.new")
	s.file(t, s.be1, "jane", "INBOX.new", "sorted")
	s.file(t, s.be1, "jane", "INBOX", "today")
	s.file(t, s.be1, "jane", "INBOX.again", "filed")
	s.awaitReplicated(t)
	return s
}

func (s *restoreSite) restore(t *testing.T) {
	t.Helper()
	s.be1.Kill()
	noError(t, s.be1.Mount(s.backup))
}

func (s *restoreSite) replicaState(t *testing.T) string {
	t.Helper()
	return s.as(t, s.be2, "cyrus", `LIST "" *jane*`, "SYNCGET MAILBOXES (user.jane user.jane.private user.jane.again)")
}

// wantRefused runs sync_client by hand on be1.
func (s *restoreSite) wantRefused(t *testing.T, replicaState string) {
	t.Helper()
	for _, args := range [][]string{{"-A"}, {"-u", "jane"}, {"-m", "user.jane.private"}} {
		out, err := s.be1.Exec("sync_client", append([]string{"-L", "-o"}, args...)...)
		if got := s.replicaState(t); got != replicaState {
			t.Fatalf("sync_client %v (%s, %v) has changed the replica from\n%s\nto\n%s", args, out, err, replicaState, got)
		}
	}
}

func (s *restoreSite) awaitRestored(t *testing.T) supervisor.Lag {
	t.Helper()
	return s.awaitLag(t, "the restore is noticed", func(l supervisor.Lag) bool { return l.Restored && l.Stopped != "" })
}

func TestRestoredBackendCannotOverwriteItsReplica(t *testing.T) {
	t.Parallel()
	s := startRestoreSite(t, 3)
	before := s.replicaState(t)
	s.restore(t)
	s.wantRefused(t, before) // Cyrus is still stopped

	// Without a rolling sync_client, the leader sees the backend before any relay does.
	noError(t, s.be1.Extend(s.imapdConf+synchronous+"\n", ""))
	noError(t, s.be1.Start())
	first := s.awaitRestored(t)
	pairAwait(t, "the leader changes", func() error {
		_, err := s.Murderctl(t.Context(), s.at, "cluster", "transfer")
		return err
	})
	if lag := s.awaitRestored(t); lag.Reached.After(first.Reached) {
		t.Errorf("the point has advanced from %v to %v", first.Reached, lag.Reached)
	}
	s.ctl(t, "backend", "replica", "set", s.be1.Server, "--on", s.be2.Server) // only prints the lines
	s.file(t, s.be1, "jane", "INBOX", "restored")
	s.wantRefused(t, before)

	noError(t, s.be1.Extend(s.imapdConf, s.cyrusConf))
	noError(t, s.be1.Restart())
	s.wantDoctor(t, olderData, "murderctl backend fail-over be1.rig.test")
	s.wantChecked(t, olderData)
	out, err := s.Murderctl(t.Context(), s.at, s.command("--yes")...)
	wantText(t, fmt.Sprint(string(out), err), olderData)
	s.wantRefused(t, before)

	s.be1.Kill()
	out, err = s.Murderctl(t.Context(), s.at, "backend", "fail-over", s.be1.Server, "--is-off") // the plan
	wantText(t, fmt.Sprint(string(out), err), "user.jane.again")
	s.ctl(t, "backend", "fail-over", s.be1.Server, "--is-off", "--yes")
	s.rejoin(t, s.be1)
	s.reconcile(t, s.be2)
	s.wantNoAccess(t, "lee", "user.jane.private")
	s.wantMail(t, "jane", "INBOX", "early", "today", "restored")
	s.wantMail(t, "jane", "INBOX.new", "sorted")
	s.ctl(t, "mailbox", "undelete", "user.jane.again", "--yes") // the failover has set it aside, because its name was reused
	s.wantMail(t, "jane", "INBOX.again", "filed")

	s.active, s.standby = s.be2, s.be1
	s.swap(t)
	s.wantMail(t, "jane", "INBOX", "early", "today", "restored")
}

// rejoin starts Cyrus during the return, because ctl_mboxlist -m fails on a fenced server.
func (s *restoreSite) rejoin(t *testing.T, n *cyrus.Node) {
	t.Helper()
	s.ctl(t, "backend", "return", n.Server, "--rejoin", "--yes", "--detach")
	pairAwait(t, n.Name+" starts", n.Start)
	s.awaitReplicated(t)
}

func (s *restoreSite) swap(t *testing.T) {
	t.Helper()
	if status := s.finish(t, s.start(t)); !status.Switched || status.Warning != "" {
		t.Fatalf("the switchover: %+v", status)
	}
	s.awaitReplicated(t)
}

func TestOnlyARestoredBackendIsRefused(t *testing.T) {
	t.Parallel()
	s := startRestoreSite(t, 1)
	for i := range harness.Repeat(2, 10) {
		s.file(t, s.be1, "jane", "INBOX", fmt.Sprint("kill", i))
		victim := s.rig.Backends()[i%2]
		victim.Kill()
		noError(t, victim.Start())
		s.awaitReplicated(t)
	}

	// be1 loses its counter while it is the replica, and then takes over.
	s.swap(t)
	s.be1.Kill()
	backup := must[cyrus.Volume](t)(s.be1.Snapshot(cyrus.AllData))
	noError(t, s.be1.Start())
	s.swap(t)
	s.swap(t)
	s.be1.Kill()
	noError(t, s.be1.Mount(backup))
	noError(t, s.be1.Start())
	s.awaitReplicated(t)
	s.be2.Kill()
	s.ctl(t, "backend", "fail-over", s.be2.Server, "--is-off", "--yes")
	s.rejoin(t, s.be2)

	if logs := s.Logs(10000); strings.Contains(logs, olderData) {
		t.Errorf("a false alarm:\n%s", logs)
	}
}

func TestBackendWithAnEmptyConfigdirectoryIsRefused(t *testing.T) {
	t.Parallel()
	s := startRestoreSite(t, 1)
	before := s.replicaState(t)
	s.be1.Kill()
	volume := must[cyrus.Volume](t)(s.be1.Snapshot(cyrus.AllData))
	noError(t, s.be1.Erase(cyrus.AllData))
	noError(t, s.be1.Start())
	s.awaitRestored(t)
	s.wantRefused(t, before)

	s.be1.Kill()
	noError(t, s.be1.Mount(volume))
	noError(t, s.be1.Start())
	s.awaitReplicated(t)
	s.awaitLag(t, "the problem has ended", func(l supervisor.Lag) bool { return !l.Restored && l.Stopped == "" })
}

func TestOperatorPrefersTheRestoredBackend(t *testing.T) {
	t.Parallel()
	s := startRestoreSite(t, 1)
	set := func(flags ...string) string {
		out, err := s.Murderctl(t.Context(), s.at, append([]string{"backend", "replica", "set", s.be1.Server, "--on", s.be2.Server}, flags...)...)
		return fmt.Sprint(string(out), err)
	}
	wantText(t, set("--force", "--yes"), "--force has nothing to do")
	before := s.replicaState(t)
	s.restore(t)
	noError(t, s.be1.Start())
	s.awaitLag(t, "the newer mail is found", func(l supervisor.Lag) bool { return l.Restored && l.Ahead.Count == 3 })

	wantText(t, set("--yes"), "sync_log: yes")
	wantText(t, set("--force"), "at least 3 mailboxes: user.jane, user.jane.again, user.jane.new")
	s.wantRefused(t, before)

	wantText(t, set("--force", "--yes"), "may replicate again")
	s.file(t, s.be1, "jane", "INBOX.private", "accepted")
	s.awaitReplicated(t)
	s.wantCopies(t, s.be2, "jane", "INBOX.private", 1, "accepted")

	s.restore(t) // the confirmation counts once
	noError(t, s.be1.Start())
	s.awaitRestored(t)
}
