//go:build cyrus

package moves

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"murder/internal/cyrussync"
	"murder/test/cyrus"
	"murder/test/kit/harness"
	"murder/test/kit/mailuser"
	"murder/test/kit/safety"
)

// returnSite has be2 as the replica of be1, which keeps its sync log throughout.
type returnSite struct{ *pairSite }

func startReturnSite(t *testing.T, users ...string) returnSite {
	return startReturnSiteOn(t, harness.Options{Coordinators: 1, Frontends: 1}, users...)
}

func startReturnSiteOn(t *testing.T, nodes harness.Options, users ...string) returnSite {
	s := startPairSite(t, nodes, cyrus.Options{Users: users, NoPush: true,
		Conf: map[string][]string{"": append([]string{"conversations: yes"}, replicateToBe2[2:]...), "be1": replicateToBe2[:2]}})
	s.declareAsync(t, s.be1.Server, s.be2.Server)
	return returnSite{s}
}

func (s returnSite) put(t *testing.T, n *cyrus.Node, user, mailbox, id string) {
	t.Helper()
	text := mailuser.Message(id, 500)
	s.as(t, n, user, fmt.Sprintf("APPEND %s {%d+}\r\n%s", mailbox, len(text), text))
}

func (s *pairSite) exec(t *testing.T, n *cyrus.Node, tool string, args ...string) string {
	t.Helper()
	out, err := n.Exec(tool, args...)
	noError(t, err)
	return strings.TrimSpace(out)
}

func (s *pairSite) replay(t *testing.T) {
	t.Helper()
	noError(t, s.be1.ReplaySyncLog())
}

func (s returnSite) failOver(t *testing.T) {
	t.Helper()
	s.be1.Kill()
	if _, err := s.Murderctl(t.Context(), s.at, "backend", "fail-over", s.be1.Server, "--is-off", "--yes"); err != nil && !strings.Contains(err.Error(), "will stay unavailable") {
		t.Fatal(err)
	}
	s.AwaitEqual(t)
	noError(t, s.be1.Start())
}

func TestPushedProbeLeavesTheMap(t *testing.T) {
	t.Parallel()
	s := startReturnSite(t)
	s.as(t, s.be1, "cyrus", "CREATE murder-plans", "CREATE notices", "LOCALCREATE "+cyrussync.ProbePrefix+"1")
	s.exec(t, s.be1, "ctl_mboxlist", "-m")
	s.as(t, s.be1, "cyrus", "SYNCAPPLY LOCAL_UNMAILBOX "+cyrussync.ProbePrefix+"1")

	pairAwait(t, "only the probe's record is removed", func() error {
		list := s.ctl(t, "mailbox", "list", "-o", "plain", "*")
		return pairCheck(!strings.Contains(list, "probe") && strings.Contains(list, "murder-plans") && strings.Contains(list, "notices"), list)
	})
}

func TestDiscardKeepsTheOnlyCopy(t *testing.T) {
	t.Parallel()
	s := startReturnSite(t, "kim", "lee", "max")
	s.as(t, s.be1, "cyrus", "CREATE user.kim", "CREATE user.lee", "CREATE user.lee.work", "CREATE user.max", "CREATE user.max.work",
		"CREATE notices", "SETACL notices anyone lrswip", "SETQUOTA user.kim (STORAGE 9000)")
	inUse := []struct{ user, mailbox string }{{"kim", "INBOX"}, {"lee", "INBOX.work"}, {"max", "INBOX"}, {"max", "INBOX.work"}, {"kim", "notices"}}
	for _, m := range inUse {
		s.put(t, s.be1, m.user, m.mailbox, "early."+m.mailbox)
	}
	s.as(t, s.be1, "lee", "SUBSCRIBE INBOX.work")
	s.replay(t)
	s.failOver(t)
	discardAll := []string{"backend", "return", s.be1.Server, "--discard", "--yes"}
	discardMax := []string{"mailbox", "delete-copy", "user.max", "--at", s.be1.Server, "--yes"}
	s.ctl(t, "backend", "return", s.be1.Server, "--yes")

	// The operator has forgotten sync_client.
	stopFeed, err := s.be1.Background("sync_client", "-R", "-L")
	noError(t, err)
	t.Cleanup(stopFeed)
	s.as(t, s.be1, "cyrus", "LOCALCREATE "+cyrussync.ProbePrefix+"1")
	pairAwait(t, "sync_client works", func() error {
		return pairCheck(s.as(t, s.be2, "cyrus", `LIST "" `+cyrussync.ProbePrefix+"1") != "", "it has copied nothing")
	})
	for _, n := range []*cyrus.Node{s.be2, s.be1} { // in the other order, sync_client could delete it on be2 first
		s.as(t, n, "cyrus", "SYNCAPPLY LOCAL_UNMAILBOX "+cyrussync.ProbePrefix+"1")
	}
	for _, command := range [][]string{discardAll, discardMax} {
		s.refused(t, "still replicates", command...)
	}
	stopFeed()
	s.wantCopies(t, s.be1, "kim", "INBOX", 1, "early.INBOX")
	s.wantCopies(t, s.be1, "max", "INBOX", 1, "early.INBOX")

	for _, m := range inUse {
		s.put(t, s.be2, m.user, m.mailbox, "after."+m.mailbox)
	}
	s.put(t, s.be1, "kim", "INBOX", "late") // the log has a change that conflicts with be2's
	s.refused(t, "discard the whole user, user.max", "mailbox", "delete-copy", "user.max.work", "--at", s.be1.Server, "--force", "--yes")
	s.ctl(t, discardMax...)

	// The crash has cost a folder with unreplicated mail its index.
	s.put(t, s.be1, "lee", "INBOX.work", "late")
	spool := s.exec(t, s.be1, "mbpath", "user.lee.work")
	index := filepath.Join(spool, "cyrus.index")
	noError(t, os.Rename(index, index+".lost"))
	s.refused(t, "cannot open user.lee.work", discardAll...)
	noError(t, os.Rename(index+".lost", index))
	s.ctl(t, discardAll...)
	if left := s.as(t, s.be1, "cyrus", `LIST "" *`); left != "" {
		t.Errorf("after the discard be1 has:\n%s", left)
	}
	if files, _ := os.ReadDir(spool); len(files) > 0 {
		t.Errorf("after the discard be1 has the files %v", files)
	}

	// sync_client starts only now, and replays all that the discards have logged.
	state := func() string {
		return s.as(t, s.be2, "cyrus", `LIST "" *`, "GETQUOTA user.kim") + s.as(t, s.be2, "lee", `LSUB "" *`)
	}
	before := state()
	s.replay(t)
	if after := state(); after != before {
		t.Fatalf(safety.Violation+"the replay has changed be2 from\n%s\nto\n%s", before, after)
	}
	for _, m := range inUse {
		s.wantCopies(t, s.be2, m.user, m.mailbox, 1, "early."+m.mailbox, "after."+m.mailbox)
	}
	s.wantCopies(t, s.be2, "kim", "INBOX", 1, "late")
	s.wantCopies(t, s.be2, "lee", "INBOX.work", 1, "late")

	// The emptied server takes the same mailboxes again, as the new replica.
	s.declareAsync(t, s.be2.Server, s.be1.Server)
	s.exec(t, s.be2, "sync_client", "-L", "-S", s.be1.Server, "-A")
	s.wantCopies(t, s.be1, "lee", "INBOX.work", 1, "early.INBOX.work", "after.INBOX.work", "late")
}

// Mail stays on the old server if the name of its mailbox has been given to someone else, unless its owner was only renamed.
func TestReturnKeepsMailOfEarlierOwners(t *testing.T) {
	t.Parallel()
	s := startReturnSite(t, "kim", "lee", "lena", "max", "ned", "oli")
	s.as(t, s.be1, "cyrus", "CREATE user.kim", "CREATE user.lee", "CREATE user.max", "CREATE user.ned", "CREATE user.oli", "CREATE user.oli.work",
		"CREATE notices", "SETACL notices anyone lrswipx", "CREATE minutes", "SETACL minutes anyone lrswipx")
	s.replay(t)
	// These names get their second owner before the failover, and be2 does not get the first owner's last mail.
	s.put(t, s.be1, "oli", "INBOX", "private.1")
	s.put(t, s.be1, "oli", "INBOX.work", "private.2")
	s.put(t, s.be1, "oli", "minutes", "private.3")
	s.as(t, s.be1, "cyrus", "SETACL user.oli cyrus x", "DELETE user.oli", "CREATE user.oli", "DELETE minutes", "CREATE minutes", "SETACL minutes anyone lrswip")
	s.replay(t)
	s.exec(t, s.be2, "cyr_expire", "-D", "0s")
	s.as(t, s.be1, "kim", "CREATE INBOX.new")
	s.put(t, s.be1, "kim", "INBOX.new", "private.4")
	s.put(t, s.be1, "kim", "notices", "private.5")
	for _, user := range []string{"kim", "lee", "max"} {
		s.put(t, s.be1, user, "INBOX", "private."+user)
	}
	s.put(t, s.be1, "ned", "INBOX", "late")
	s.put(t, s.be1, "oli", "INBOX", "late")
	s.failOver(t)
	s.as(t, s.be2, "cyrus", "SETACL user.kim cyrus x", "DELETE user.kim", "CREATE user.kim", "RENAME user.lee user.lena", "RENAME user.max user.lee",
		"DELETE notices", "CREATE notices", "SETACL notices anyone lrswip")

	s.refused(t, " is only on ", "backend", "return", s.be1.Server, "--discard", "--yes")
	for _, m := range []struct{ user, mailbox, id string }{{"kim", "INBOX", "private.kim"}, {"kim", "INBOX.new", "private.4"},
		{"kim", "notices", "private.5"}} {
		s.wantCopies(t, s.be1, m.user, m.mailbox, 1, m.id)
	}
	s.wantCopies(t, s.be2, "ned", "INBOX", 1, "late")
	s.wantCopies(t, s.be2, "oli", "INBOX", 1, "late")
	s.wantCopies(t, s.be2, "lee", "INBOX", 1, "private.max") // that is max's mailbox under its new name
	s.wantCopies(t, s.be2, "lee", "INBOX", 0, "private.lee")
	s.wantCopies(t, s.be2, "lena", "INBOX", 1, "private.lee")
	status := s.as(t, s.be2, "cyrus", `LIST "" (user.* notices minutes) RETURN (STATUS (MESSAGES))`)
	if strings.Count(status, "(MESSAGES 1)") != 4 || strings.Count(status, "(MESSAGES 0)") != 3 || strings.Count(status, "* LIST") != 7 {
		t.Errorf(safety.Violation+"only ned, oli, lena and the new lee should have one message each:\n%s", status)
	}
	log := s.Logs(1000)
	for _, name := range []string{"user.kim", "user.oli", "notices"} {
		if !strings.Contains(log, "mailbox="+name+" err=") {
			t.Errorf("the log does not name %s:\n%s", name, log)
		}
	}
}

func TestDiscardOfARenamedUserWaitsForTheReplica(t *testing.T) {
	t.Parallel()
	s := returnSite{startPairSite(t, harness.Options{Coordinators: 1, Frontends: 1}, cyrus.Options{Backends: 3, Users: []string{"kim", "kira"}, NoPush: true,
		Conf: map[string][]string{"": replicateToBe2[2:], "be1": replicateToBe2[:2]}})}
	s.declareAsync(t, s.be1.Server, s.be2.Server)
	s.as(t, s.be1, "cyrus", "CREATE user.kim")
	s.replay(t)
	s.put(t, s.be1, "kim", "INBOX", "late")
	s.failOver(t)
	s.as(t, s.be2, "cyrus", "RENAME user.kim user.kira")
	s.declareAsync(t, s.be2.Server, "be3.rig.test") // nothing replicates to it

	s.refused(t, "still lacks user.kira", "backend", "return", s.be1.Server, "--discard", "--yes")
	s.wantCopies(t, s.be1, "kim", "INBOX", 1, "late")
	s.wantMail(t, "kira", "INBOX", "late")
}
