//go:build cyrus

package backups

import (
	"os"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"murder/internal/mailrepo"
	"murder/test/cyrus"
)

// reconfigure changes a key of [backup.mail] that a node's file already sets, and reloads the node.
func (s *site) reconfigure(t testing.TB, id, key, value string) {
	t.Helper()
	file := s.Env(strings.ToUpper(id) + "_CONFIG")
	head, tail, _ := strings.Cut(string(must[[]byte](t)(os.ReadFile(file))), "[backup.mail]")
	old := regexp.MustCompile(`(?m)^` + key + ` = .*`).FindString(tail)
	if old == "" {
		t.Fatalf("%s does not set %s", file, key)
	}

	noError(t, os.WriteFile(file, []byte(head+"[backup.mail]"+strings.Replace(tail, old, key+" = "+value, 1)), 0o600))
	noError(t, s.Signal(id, syscall.SIGHUP))
}

func TestMovedMailIsNotFetchedAgain(t *testing.T) {
	t.Parallel()
	s := startSite(t, siteOptions{Pair: true, Settings: []string{"c1/backup.mail.backends=be1,be3", "move.settle=0s"},
		Cyrus: cyrus.Options{Backends: 3, Conf: map[string][]string{"": {"allowusermoves: yes"}}}})
	be3 := s.rig.Node("be3")
	s.create(t, s.be1, "u1")
	s.create(t, be3, "u2")
	if run := s.backUp(t); run.Fetched == 0 {
		t.Fatalf("the first run: %+v", run)
	}

	wantSame := func(event, user string, at *cyrus.Node) {
		t.Helper()
		if run := s.backUp(t); run.Accounts != 2 || run.Fetched != 0 {
			t.Errorf("the run after %s: %+v", event, run)
		}
		_, rows, _ := strings.Cut(s.ctl(t, "backup", "mail", "list", user), "\n")
		newest, _, _ := strings.Cut(rows, "\n")
		wantText(t, newest, "user."+user, at.Server)
	}
	s.ctl(t, "move", "user", "u2", "--to", s.be1.Server, "--yes", "--timeout", "50s")
	wantSame("a move", "u2", s.be1)
	s.ctl(t, "mailbox", "rename", "u1", "u4", "--yes", "--timeout", "50s")
	wantSame("a rename", "u4", s.be1)

	s.awaitReplicated(t)
	s.be1.Kill()
	s.ctl(t, "backend", "fail-over", s.be1.Server, "--is-off", "--yes", "--timeout", "2m")
	wantSame("a failover", "u4", s.be2)
	s.awaitAlarms(t)
	s.ctl(t, "backup", "mail", "verify", "--all")
}

func TestEachNodeBacksUpItsBackends(t *testing.T) {
	t.Parallel()
	s := startSite(t, siteOptions{Coordinators: 3, BackupNodes: []string{"c2", "c3"},
		Settings: []string{"c2/backup.mail.backends=be1", "c3/backup.mail.backends=be2", "move.settle=0s"}})
	s.create(t, s.be1, "u1")
	s.create(t, s.be2, "u2")
	s.create(t, s.be2, "u3")

	wantText(t, s.ctl(t, "backup", "mail", "run"), "c2: 1 account,", "c3: 2 accounts,")
	if out := s.ctl(t, "backup", "mail", "run", "u2"); !strings.HasPrefix(out, "c3: 1 account,") || strings.Contains(out, "c2") {
		t.Errorf("the run of one user:\n%s", out)
	}
	wantText(t, s.ctl(t, "backup", "mail", "verify"), "c2: verified 1 backup,", "c3: verified 2 backups,")
	wantText(t, s.fails(t, "backup", "mail", "init"), "2 backup nodes")
	s.awaitAlarms(t)

	s.ctl(t, "move", "user", "u2", "--to", s.be1.Server, "--yes", "--timeout", "50s")
	s.restoreFromBothNodes(t)
	wantText(t, s.ctl(t, "backup", "mail", "run"), "c2: 2 accounts,", "c3: 1 account,")
	wantText(t, s.show(t, "backup", "mail", "list", "u2"), " c2 ", " c3 ")
	s.AwaitOutput(t, "f1", "user status u2", "ago, by c2.")

	s.reconfigure(t, "c3", "backends", `["be9"]`)
	s.awaitAlarms(t, "failing c3", "uncovered "+s.be2.Server) // its runs are suspended, so that the backups of be2 stay
	s.reconfigure(t, "c2", "backends", "[]")
	s.awaitAlarms(t)

	// c3 gets the repository of c2, which must stop writing.
	s.reconfigure(t, "c3", "key_file", `"`+s.keyFile+`"`)
	s.reconfigure(t, "c3", "repository", `"`+s.repository+`"`)
	s.awaitAlarms(t, "failing c3")
	s.at = "c3"
	wantText(t, s.fails(t, "backup", "mail", "init"), "belongs to node c2")
	s.ctl(t, "backup", "mail", "init", "--take-over")
	s.at = "c2"
	wantText(t, s.fails(t, "backup", "mail", "run", "u1"), "belongs to node c3")
	s.reconfigure(t, "c2", "repository", `""`)
	s.reconfigure(t, "c3", "backends", "[]")
	s.awaitAlarms(t)
	wantText(t, s.ctl(t, "backup", "mail", "run"), "c3: 3 accounts,")
}

func TestRebuiltClusterKeepsTheBackups(t *testing.T) {
	t.Parallel()
	lost := startSite(t, siteOptions{})
	lost.create(t, lost.be1, "u1")
	lost.backUp(t)
	noError(t, lost.Stop("c1"))
	lost.rig.Close()

	s := startSite(t, siteOptions{Uninitialized: true, Settings: []string{"backup.mail.every=1s",
		"c1/backup.mail.repository=" + lost.repository, "c1/backup.mail.key_file=" + lost.keyFile}})
	wantText(t, s.fails(t, "backup", "mail", "init"), "belongs to cluster")
	wantText(t, s.fails(t, "backup", "mail", "run"), "belongs to cluster")
	wantText(t, s.ctl(t, "backup", "mail", "list", "u1"), "user.u1")
	s.ctl(t, "backup", "mail", "verify")

	s.ctl(t, "backup", "mail", "init", "--take-over")
	s.AwaitOutput(t, "c1", "doctor", "scheduled runs are suspended", "lack 1 of")
	s.create(t, s.be1, "u2")
	wantText(t, s.fails(t, "backup", "mail", "run", "u2"), "suspended")
	<-time.After(3 * time.Second) // nothing must happen for three intervals
	if run := must[*mailrepo.Run](t)(lost.open(t).Latest(t.Context(), time.Now())); len(run.Accounts) != 1 || run.Accounts[0].Name != "user.u1" {
		t.Errorf("a scheduled run has dropped the account: %+v", run)
	}
}
