//go:build cyrus

package moves

import (
	"bytes"
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"murder/cluster/admin"
	"murder/cluster/backup"
	"murder/fsm"
	"murder/internal/mbox"
	"murder/test/cyrus"
	"murder/test/kit/harness"
	"murder/test/kit/imapline"
	"murder/test/kit/safety"
)

// uidLog fails if a user sees one UID with two messages.
type uidLog map[string]string

// deliverAndRead gives jane a message in each folder, and reads them all at the frontend.
func (seen uidLog) deliverAndRead(t *testing.T, s *backupSite, id string) {
	t.Helper()
	s.awaitDelivery(t, "jane", id)
	must[string](t)(s.viaFrontend(t, "jane", "SELECT INBOX", "COPY * INBOX.work"))

	for _, folder := range []string{"INBOX", "INBOX.work"} {
		out := must[string](t)(s.viaFrontend(t, "jane", "EXAMINE "+folder, "UID FETCH 1:* BODY.PEEK[HEADER.FIELDS (SUBJECT)]"))
		found := regexp.MustCompile(`(?s)\(UID (\d+) .*?Subject: (\S+)`).FindAllStringSubmatch(out, -1)
		if len(found) == 0 || found[len(found)-1][2] != id {
			t.Fatalf("%s does not end with %s:\n%s", folder, id, out)
		}
		for _, m := range found {
			key := folder + " " + m[1]
			if earlier := seen[key]; earlier != "" && earlier != m[2] {
				t.Errorf(safety.Violation+"UID %s was %s, and is now %s", key, earlier, m[2])
			}
			seen[key] = m[2]
		}
	}
}

// startRepairSite returns a backup of the lone backend, since which rights and names have changed. A push in
// Cyrus's START section would prevent a start without a quorum.
func startRepairSite(t *testing.T, coordinators int) (*backupSite, cyrus.Volume) {
	relay := startRelaySite(t, harness.Options{Coordinators: coordinators, Frontends: 1, Args: []string{"--set", "reconcile.every=1h"}},
		cyrus.Options{Backends: 3, BackgroundPush: coordinators > 1, Users: []string{"jane", "kim", "lee", "max", "maxine"}})
	s := &backupSite{relaySite: relay, lone: relay.rig.Node("be3")}
	s.as(t, s.lone, "cyrus", "CREATE user.jane", "CREATE user.kim", "CREATE user.lee", "CREATE user.max")
	s.as(t, s.lone, "jane", "CREATE INBOX.work", "CREATE INBOX.empty", "CREATE INBOX.old", "SETACL INBOX.work lee lr", "SETACL INBOX.old lee lr")
	s.file(t, s.lone, "max", "INBOX", "early")
	s.awaitCounter(t, s.lone)

	noError(t, s.lone.Stop())
	image := must[cyrus.Volume](t)(s.lone.Snapshot(cyrus.AllData))
	noError(t, s.lone.Start())

	s.as(t, s.lone, "jane", "DELETEACL INBOX.work lee", "SETACL INBOX.work maxine lr", "DELETEACL INBOX.old lee", "RENAME INBOX.old INBOX.new")
	s.as(t, s.lone, "cyrus", "RENAME user.max user.maxine", "SETACL user.kim cyrus x", "DELETE user.kim")
	s.awaitCounter(t, s.lone)
	return s, image
}

// awaitCounter returns when the cluster would notice a restore of a server to any earlier state.
func (s *pairSite) awaitCounter(t *testing.T, n *cyrus.Node) {
	t.Helper()
	client, now := must[*admin.Client](t)(s.Admin(s.at)), time.Now().UnixMilli()

	pairAwait(t, "the restore counter is recorded", func() error {
		var saved bytes.Buffer
		if err := client.Backup(t.Context(), &saved); err != nil {
			return err
		}
		counter := must[*fsm.View](t)(backup.Read(&saved)).RestoreCounter(mbox.Server(n.Server))
		return pairCheck(counter > now, fmt.Sprint(counter))
	})
}

func (s *backupSite) restoreLone(t *testing.T, image cyrus.Volume) {
	t.Helper()
	s.lone.Kill()
	noError(t, s.lone.Mount(image))
	noError(t, s.lone.Start())
}

// openSession selects an empty folder, in which a session can resume at once.
func (s *backupSite) openSession(t *testing.T) *imapline.Conn {
	t.Helper()
	c := must[*imapline.Conn](t)(imapline.Login(s.Addr("f1", "imap"), "jane", "labpass"))
	t.Cleanup(func() { c.Close() })
	must[imapline.Reply](t)(c.OK("SELECT INBOX.empty"))
	return c
}

func TestRestoredBackendIsRepaired(t *testing.T) {
	t.Parallel()
	s, image := startRepairSite(t, 1)
	seen := uidLog{}
	seen.deliverAndRead(t, s, "lost")

	for round := range 2 {
		open := s.openSession(t)
		s.awaitCounter(t, s.lone)
		stop := pairLoop(t, 0, func() { s.wantNoAccess(t, "lee", "user.jane.work") })
		s.restoreLone(t, image)
		seen.deliverAndRead(t, s, fmt.Sprint("new", round))
		stop()
		if r, err := open.OK("NOOP"); err == nil {
			t.Errorf("a session has resumed, although its flags may be wrong: %v", r.Lines)
		}

		s.ctl(t, "backend", "reconcile", s.lone.Server)
		s.wantMail(t, "maxine", "INBOX", "early")
		s.wantMail(t, "jane", "INBOX.new")
		must[string](t)(s.viaFrontend(t, "maxine", "EXAMINE user.jane.work"))
		for _, folder := range []string{"work", "old", "new"} {
			s.wantNoAccess(t, "lee", "user.jane."+folder)
		}
		s.wantNoAccess(t, "kim", "INBOX")
		s.wantNoAccess(t, "max", "INBOX")
	}

	s.ctl(t, "mailbox", "undelete", "kim", "--yes")
	s.wantMail(t, "kim", "INBOX")

	// A restart is no restore.
	next, open := s.statusItem(t, s.lone, "jane", "INBOX", "UIDNEXT"), s.openSession(t)
	s.lone.Kill()
	noError(t, s.lone.Start())
	s.awaitDelivery(t, "jane", "restarted")
	if got := s.statusItem(t, s.lone, "jane", "INBOX", "UIDNEXT"); got != next+1 {
		t.Errorf("after a restart and one delivery, the next UID has gone from %d to %d", next, got)
	}
	must[imapline.Reply](t)(open.OK("CHECK"))
}

// LMTP is ready at once, but the coordinator needs a new imapd to read the counter.
func TestSlowRestoredBackendGetsNoMailBeforeItsRepair(t *testing.T) {
	t.Parallel()
	s, image := startRepairSite(t, 1)
	slow := s.lone.Dir() + "/slow"
	noError(t, os.WriteFile(slow, []byte(`sleep 3; exec "$@"`), 0o644))
	editServices(t, s.lone, `cmd="(\S*/imapd )`, `cmd="/bin/sh `+slow+` $1`)

	s.lone.Kill()
	noError(t, s.lone.Mount(image))
	started := make(chan error, 1)
	go func() { started <- s.lone.Start() }()
	s.awaitDelivery(t, "jane", "first")
	noError(t, <-started)

	if out := s.as(t, s.lone, "jane", "EXAMINE INBOX", "FETCH 1 UID"); !strings.Contains(out, "(UID 1000001)") {
		t.Errorf(safety.Violation+"the message has a UID from before the repair:\n%s", out)
	}
}

// A repair that cannot end must not be repeated, because each would use up a million UIDs.
func TestRepairWaitsForAWritableCounter(t *testing.T) {
	t.Parallel()
	s, image := startRepairSite(t, 1)
	dir := s.lone.Dir() + "/conf/user/m"
	s.lone.Kill()
	noError(t, s.lone.Mount(image))
	noError(t, os.Chmod(dir, 0o500))
	noError(t, s.lone.Start())
	s.wantDoctor(t, "its repair is waiting")

	noError(t, os.Chmod(dir, 0o700))
	s.awaitDelivery(t, "jane", "repaired")
	if next := s.statusItem(t, s.lone, "jane", "INBOX", "UIDNEXT"); next != 1_000_002 {
		t.Errorf("the next UID is %d", next)
	}
}

// Without a quorum, one coordinator tells a restart from a restore. The repair waits for a leader.
func TestRestoredBackendIsRefusedWithoutAQuorum(t *testing.T) {
	t.Parallel()
	s, image := startRepairSite(t, 3)
	noError(t, s.Pause("c2"))
	noError(t, s.Pause("c3"))

	s.lone.Kill()
	noError(t, s.lone.Start())
	s.awaitDelivery(t, "jane", "restarted")

	s.restoreLone(t, image)
	pairAwait(t, "the frontend refuses the backend", func() error {
		s.wantNoAccess(t, "lee", "user.jane.work")
		s.deliver(t, "jane", "deferred", 451)
		return pairCheck(strings.Contains(s.Logs(10000), "restored from a backup"), "it is not logged")
	})

	noError(t, s.Resume("c2"))
	noError(t, s.Resume("c3"))
	s.awaitDelivery(t, "jane", "deferred")
	s.wantNoAccess(t, "lee", "user.jane.work")
}

// The second failover to the same backup must not use the UIDs of the first.
func TestPairIsRestoredTwice(t *testing.T) {
	t.Parallel()
	s := startBackupSite(t)
	s.as(t, s.be1, "cyrus", "CREATE user.jane", "CREATE user.jane.work")
	s.awaitReplicated(t)
	noError(t, s.be2.Stop())
	image := must[cyrus.Volume](t)(s.be2.Snapshot(cyrus.AllData))
	noError(t, s.be2.Start())
	seen := uidLog{}
	seen.deliverAndRead(t, s, "lost")
	s.awaitReplicated(t)

	s.be1.Kill()
	s.be2.Kill()
	noError(t, s.be2.Mount(image))
	noError(t, s.be2.Start())
	s.ctl(t, "backend", "fail-over", s.be1.Server, "--is-off", "--force", "--yes")
	seen.deliverAndRead(t, s, "first")

	s.awaitCounter(t, s.be2)
	s.be2.Kill()
	noError(t, s.be2.Mount(image))
	noError(t, s.be2.Start())
	seen.deliverAndRead(t, s, "second")
}
