//go:build cyrus

package moves

import (
	"fmt"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"murder/test/cyrus"
	"murder/test/kit/harness"
	"murder/test/kit/imapline"
	"murder/test/kit/lmtpline"
	"murder/test/kit/mailuser"
	"murder/test/kit/safety"
)

// resend delivers a message until it is acknowledged, as an MTA does. Cyrus drops all but the first as duplicates.
func (s modeSite) resend(t *testing.T, recipient, id string) {
	t.Helper()
	autoSite{relaySite: s.relaySite}.awaitDelivery(t, recipient, id)
}

func (s modeSite) wantEvent(t *testing.T, text string) {
	t.Helper()
	pairAwait(t, "the event "+text, func() error {
		out := s.ctl(t, "events", "--kind", "backend")
		return pairCheck(strings.Contains(out, text), out)
	})
}

func (s modeSite) comparisons(t *testing.T) float64 {
	t.Helper()
	return s.sum(t, fmt.Sprintf("murder_replication_comparisons_total{backend=%q}", s.be1.Server), "c1")
}

func (s modeSite) chmodSyncLog(t *testing.T, mode string) {
	t.Helper()
	_ = exec.Command("chmod", "-R", mode, s.be1.Dir()+"/conf/sync").Run() // sync_client renames and removes files meanwhile
}

func TestSyncWhenTheLogCannotBeWritten(t *testing.T) {
	t.Parallel()
	s := startModeSite(t, 1, "require")
	s.chmodSyncLog(t, "a-w")
	s.wantUnconfirmed(t, "kim", "unlogged")
	s.wantCopies(t, s.be2, "kim", "INBOX", 0, "unlogged")

	s.chmodSyncLog(t, "u+w")
	s.resend(t, "kim", "unlogged")
	s.wantCopies(t, s.be2, "kim", "INBOX", 1, "unlogged")
	s.wantEvent(t, "configdirectory is writable and not full")
	s.wantProtected(t, "repaired")
}

func TestSyncWhenLMTPDoesNotLog(t *testing.T) {
	t.Parallel()
	for mode, code := range map[string]int{"prefer": 250, "require": 451} {
		t.Run(mode, func(t *testing.T) {
			t.Parallel()
			s := startModeSite(t, 1, mode)
			s.as(t, s.be1, "kim", "CREATE INBOX.lists")
			s.awaitReplicated(t)
			noError(t, s.be1.Extend(s.imapdConf+"lmtp_sync_log: no\n", s.cyrusConf))
			noError(t, s.be1.Restart())
			s.awaitReplicated(t)
			s.awaitSync(t, s.be1, "protected")

			// With the right to post, the detail files the message like a Sieve script.
			s.as(t, s.be1, "kim", "SETACL INBOX.lists anyone p")
			s.awaitReplicated(t)
			if code == 451 {
				s.wantUnconfirmed(t, "kim+lists", "unlogged")
			}
			s.resend(t, "kim+lists", "unlogged")
			if code == 250 && s.writes(t, "unprotected") != 1 {
				t.Error(safety.Violation + "the message counts as replicated")
			}

			s.wantEvent(t, "is not protected: mail in user.kim.lists was not in its sync log")
			if mode == "prefer" {
				s.awaitSync(t, s.be1, "protected")
			}
			s.wantCopies(t, s.be2, "kim", "INBOX.lists", 1, "unlogged")
		})
	}
}

func TestSyncOfMailThatSieveFilesElsewhere(t *testing.T) {
	t.Parallel()
	s := startModeSite(t, 1, "require")
	s.as(t, s.be1, "cyrus", "CREATE team", "SETACL team kim p", "SETACL team cyrus lr",
		"CREATE user.lee", "SETACL user.lee anyone p", "SETACL user.lee cyrus lr")
	var folders []string
	for i := range 55 { // more than a caller compares by itself
		folders = append(folders, fmt.Sprint("CREATE INBOX.f", i))
	}
	s.as(t, s.be1, "kim", append(folders, "SETACL INBOX.f1 cyrus lr", "SETACL INBOX.f2 cyrus lr")...)
	s.awaitReplicated(t)
	noError(t, s.be1.Extend(s.imapdConf+"lmtp_sync_log: no\n", s.cyrusConf))
	noError(t, s.be1.Restart())
	s.awaitReplicated(t)
	activate := func(commands string) {
		t.Helper()
		script := `require ["fileinto", "variables"]; ` + commands + "\r\n"
		manageSieve(t, s.be1, "kim", fmt.Sprintf("PUTSCRIPT \"main\" {%d+}\r\n%s", len(script), script), `SETACTIVE "main"`)
		s.awaitReplicated(t)
		s.awaitSync(t, s.be1, "protected")
	}

	activate(`if exists "X-None" { fileinto "${x}"; } else { discard; }`)
	s.resend(t, "kim", "discarded")

	for _, c := range []struct{ id, commands, mailbox string }{
		{"named", `fileinto "team";`, "team"},
		{"computed", `set "to" "lee"; fileinto "user.${to}";`, "user.lee"},
		{"own", `fileinto "INBOX.f1";`, "user.kim.f1"},
		{"own-computed", `set "n" "2"; fileinto "INBOX.f${n}";`, "user.kim.f2"},
	} {
		activate(c.commands)
		s.wantUnconfirmed(t, "kim", c.id)
		s.resend(t, "kim", c.id)
		s.wantEvent(t, "mail in "+c.mailbox+" was not in its sync log")
		s.wantCopies(t, s.be2, "cyrus", c.mailbox, 1, c.id)
	}
}

// The replica refuses such a folder, and Cyrus's retry of the whole user then reports success.
func TestSyncOfAFolderWithoutItsInbox(t *testing.T) {
	t.Parallel()
	requireBarriers(t)
	s := modeSite{startRelaySite(t, harness.Options{Coordinators: 1, Frontends: 1},
		cyrus.Options{Backends: 3, NoPush: true, Users: []string{"kim", "lee"}})}
	s.as(t, s.be1, "cyrus", "CREATE user.kim")
	s.as(t, s.rig.Node("be3"), "cyrus", "CREATE user.lee")
	s.ctl(t, "backend", "replica", "sync", s.be1.Server, "require")
	s.wantProtected(t, "first")

	s.as(t, s.be1, "cyrus", "LOCALCREATE user.lee.lists", "SETACL user.lee.lists lee lrswipkxte")
	must[string](t)(s.be1.Exec("ctl_mboxlist", "-m"))
	c := must[*imapline.Conn](t)(imapline.Login(s.Addr("f1", "imap"), "lee", "labpass"))
	defer c.Close()
	if err := mailuser.Fill(c, "INBOX.lists", "orphan", 1, 300); err == nil {
		s.wantCopies(t, s.be2, "cyrus", "user.lee.lists", 1, "orphan.0")
		t.Skip("this release replicates the folder")
	}

	s.wantDoctor(t, "user.lee.lists")
	s.awaitSync(t, s.be1, "not protected")
	s.resend(t, "kim", "others")
	s.wantCopies(t, s.be2, "kim", "INBOX", 1, "others")

	// The guide's repair.
	s.wantDoctor(t, "if-a-folder-is-not-with-its-inbox")
	must[string](t)(s.viaFrontend(t, "lee", "CREATE INBOX.new", "EXAMINE INBOX.lists", "COPY 1:* INBOX.new", "CLOSE",
		"DELETE INBOX.lists", "RENAME INBOX.new INBOX.lists"))
	s.wantCopies(t, s.rig.Node("be3"), "lee", "INBOX.lists", 1, "orphan.0")
	s.wantProtected(t, "repaired")
}

// Cyrus means to split a mailbox's changes at sync_batchsize, and a barrier would then overtake the rest. The releases so far
// do not (sync_client.c, main, sets that flag too late).
func TestSyncWithABacklogAboveTheBatchSize(t *testing.T) {
	t.Parallel()
	s := startModeSite(t, 1, "require", "sync_batchsize: 5")
	s.signalSyncClient(t, syscall.SIGSTOP)
	direct := must[*lmtpline.Conn](t)(lmtpline.Dial(s.be1.Addr(cyrus.TrustedLMTPPort)))
	defer direct.Close()
	var ids []string
	for i := range 40 {
		ids = append(ids, fmt.Sprint("backlog", i))
		must[[]lmtpline.Reply](t)(direct.Deliver(mailuser.Message(ids[i], 500), "kim"))
	}

	resumed := make(chan struct{})
	go func() {
		defer close(resumed)
		_, _ = s.be1.WaitLog(t.Context(), "<last@")
		s.signalSyncClient(t, syscall.SIGCONT)
	}()
	s.resend(t, "kim", "last")
	s.wantCopies(t, s.be2, "kim", "INBOX", 1, append(ids, "last")...)
	<-resumed

	// The relay sees an ordinary delivery pass, and compares mailboxes only for a duplicate.
	before := s.comparisons(t)
	for _, id := range []string{"one", "two", "two"} {
		s.deliver(t, "kim", id, 250)
	}
	if got := s.comparisons(t) - before; got != 1 {
		t.Errorf("%v comparisons, want 1", got)
	}
}

func TestRestartedReplicaIsCompleted(t *testing.T) {
	t.Parallel()
	s := startModeSite(t, 1, "prefer")
	s.as(t, s.be1, "cyrus", "SETQUOTA user.kim (STORAGE 4321)")
	s.as(t, s.be1, "kim", "CREATE INBOX.lists", "SUBSCRIBE INBOX.lists")
	s.awaitReplicated(t)

	s.be2.Kill()
	noError(t, s.be2.Erase(cyrus.AllData))
	noError(t, s.be2.Start())
	s.wantEvent(t, "is not protected: its replica "+s.be2.Server+" has restarted")
	s.wantProtected(t, "second")

	s.wantCopies(t, s.be2, "kim", "INBOX", 1, "first")
	wantText(t, s.as(t, s.be2, "kim", "GETQUOTAROOT INBOX"), "4321")
	wantText(t, s.as(t, s.be2, "kim", `LSUB "" *`), "lists")
}
