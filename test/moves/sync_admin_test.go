//go:build cyrus

package moves

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"murder/test/cyrus"
	"murder/test/kit/harness"
	"murder/test/kit/mailuser"
	"murder/test/kit/safety"
)

// stallReplica stops replication until resume is called.
func (s modeSite) stallReplica(t *testing.T) (resume func()) {
	s.signalSyncClient(t, syscall.SIGSTOP)
	return func() { s.signalSyncClient(t, syscall.SIGCONT) }
}

// wantWait runs a command that must not end before replication continues. made reports whether the backend has its change.
func (s modeSite) wantWait(t *testing.T, command string, made func() bool) {
	t.Helper()
	resume, ended := s.stallReplica(t), make(chan error, 1)
	go func() {
		_, err := s.Murderctl(t.Context(), s.at, strings.Fields(command)...)
		ended <- err
	}()
	pairAwait(t, "be1 has the change of "+command, func() error { return pairCheck(made(), "it does not") })

	select {
	case err := <-ended:
		resume()
		t.Fatalf(safety.Violation+"%s has not waited for the replica: %v", command, err)
	case <-time.After(time.Second): // nothing shows that a command is waiting
	}
	resume()
	noError(t, <-ended)
}

func TestAdminCommandsWaitForTheReplica(t *testing.T) {
	t.Parallel()
	s := startModeSite(t, 1, "require")
	list := filepath.Join(t.TempDir(), "users")
	noError(t, os.WriteFile(list, []byte("ann\nbob\ncat\n"), 0o600))

	for _, c := range []struct{ command, query, want string }{
		{"mailbox create lee", `LIST "" user.*`, "user.lee"},
		{"mailbox quota lee 4321K", "GETQUOTAROOT user.lee", "4321"},
		{"mailbox create --shared team", `LIST "" *`, "team"},
		{"mailbox share team lee write --yes", "GETACL team", "lee lrswi"},
		{"mailbox rename lee max --yes", `LIST "" user.*`, "user.max"},
		{"mailbox delete max --yes", `LIST "" DELETED.*`, "DELETED.user.max"},
		{"mailbox undelete max --yes", `LIST "" user.*`, "user.max"},
		{"mailbox create --yes --file " + list, `LIST "" user.*`, "user.cat"}, // the last is created before the first is replicated
	} {
		s.wantWait(t, c.command, func() bool { return strings.Contains(s.as(t, s.be1, "cyrus", c.query), c.want) })
		wantText(t, s.as(t, s.be2, "cyrus", c.query), c.want)
	}
	if events := s.ctl(t, "events", "--kind", "backend"); strings.Contains(events, "is not protected") {
		t.Errorf("the pair has lost its protection:\n%s", events)
	}

	// An operator can work without the replica, once that is recorded.
	resume := s.stallReplica(t)
	s.ctl(t, "mailbox", "quota", "kim", "1234K")
	wantText(t, s.ctl(t, "events", "--kind", "backend"), "is not protected")
	resume()
	s.awaitSync(t, s.be1, "protected")
	wantText(t, s.as(t, s.be2, "cyrus", "GETQUOTAROOT user.kim"), "1234")
}

func TestFailoverDropsUnacknowledgedMailboxes(t *testing.T) {
	t.Parallel()
	s := startModeSite(t, 1, "require", "delete_mode: immediate")
	s.as(t, s.be1, "cyrus", "CREATE user.kim.old", "CREATE user.max", "CREATE user.max.Trash")
	s.awaitReplicated(t)

	// The reused name is another user's: until a marker has passed it, a failover repeats none of its owner's renames.
	must[string](t)(s.viaFrontend(t, "max", "DELETE INBOX.Trash", "CREATE INBOX.Trash"))
	s.file(t, s.be1, "max", "INBOX.Trash", "trashed")
	s.wantProtected(t, "last")

	// These stand for commands whose frontend is still waiting when the backend dies.
	s.stallReplica(t)
	s.as(t, s.be1, "kim", "CREATE INBOX.new", "CREATE INBOX.filled", "RENAME INBOX.old INBOX.renamed")
	s.file(t, s.be1, "kim", "INBOX.filled", "late")
	s.as(t, s.be1, "cyrus", "CREATE user.lee", "CREATE user.ann", "CREATE team")
	s.be1.Kill()
	s.refused(t, nothingMissing, "backend", "fail-over", s.be1.Server, "--is-off")
	s.ctl(t, "backend", "fail-over", s.be1.Server, "--is-off", "--yes")
	s.AwaitEqual(t)

	records := s.ctl(t, "mailbox", "list")
	for _, gone := range []string{s.be1.Server, "kim.new", "kim.filled", "kim.old", "user.lee", "user.ann", "team"} {
		if strings.Contains(records, gone) {
			t.Fatalf("the map still has %s:\n%s", gone, records)
		}
	}
	s.wantMail(t, "max", "INBOX.Trash", "trashed")
	must[string](t)(s.viaFrontend(t, "kim", "CREATE INBOX.new", "SELECT INBOX.new", "SELECT INBOX.renamed"))
	s.ctl(t, "mailbox", "create", "lee")

	// The old server has all of them, and one with mail.
	noError(t, s.be1.Start())
	s.ctl(t, "backend", "return", s.be1.Server, "--rejoin", "--yes")
	s.awaitSync(t, s.be2, "protected")
	s.wantMail(t, "kim", "INBOX.filled", "late")
	list := func(n *cyrus.Node) string { return s.as(t, n, "cyrus", `LIST "" * RETURN (STATUS (MAILBOXID))`) }
	for line := range strings.Lines(list(s.be1)) {
		if strings.HasPrefix(line, "* STATUS") {
			wantText(t, list(s.be2), line)
		}
	}
}

func TestProtectionCoversWhatWasNeverLogged(t *testing.T) {
	t.Parallel()
	requireBarriers(t)
	s := modeSite{startRelaySite(t, harness.Options{Coordinators: 1, Frontends: 1}, cyrus.Options{Backends: 3, NoPush: true, Users: []string{"kim", "lee"}})}
	appendTo := func(name, id string) string {
		m := mailuser.Message(id, 500)
		return fmt.Sprintf("APPEND %s {%d+}\r\n%s", name, len(m), m)
	}
	s.as(t, s.rig.Node("be3"), "cyrus", "CREATE user.lee")
	s.as(t, s.be1, "cyrus", "CREATE user.kim", "CREATE notices", "SETACL notices anyone lrsi", "CREATE user.kim.limited", "SETQUOTA user.kim.limited (STORAGE 55)")
	s.as(t, s.be1, "kim", "CREATE INBOX.flags", "CREATE INBOX.expunges", "CREATE INBOX.notes", "SUBSCRIBE INBOX.expunges",
		appendTo("INBOX.flags", "a"), appendTo("INBOX.expunges", "b"), appendTo("notices", "c"))
	s.awaitReplicated(t)

	noError(t, s.be1.Extend(s.imapdConf+"imap_sync_log: no\nsieve_sync_log: no\n", s.cyrusConf))
	noError(t, s.be1.Restart())
	s.as(t, s.be1, "cyrus", "SETQUOTA notices (STORAGE 1234)", "SETQUOTA user.kim (STORAGE 4321)", "SETQUOTA user.kim.limited ()")
	s.as(t, s.be1, "lee", "SELECT notices", `STORE 1 +FLAGS (\Seen)`, "CLOSE")
	s.as(t, s.be1, "kim", "SUBSCRIBE INBOX.flags", "UNSUBSCRIBE INBOX.expunges", `SETMETADATA "" (/private/comment "on-server")`,
		`SETMETADATA INBOX.notes (/private/comment "on-folder")`, "SELECT INBOX.flags", `STORE 1 +FLAGS (\Flagged)`,
		"SELECT INBOX.expunges", `STORE 1 +FLAGS (\Deleted)`, "CLOSE")
	manageSieve(t, s.be1, "kim", `PUTSCRIPT "filter" "keep;"`, `SETACTIVE "filter"`)
	noError(t, s.be1.Extend(s.imapdConf, s.cyrusConf))
	noError(t, s.be1.Restart())
	s.awaitReplicated(t)

	queries := map[string][]string{
		"cyrus": {"GETQUOTAROOT notices", "GETQUOTAROOT user.kim.notes", "GETQUOTAROOT user.kim.limited"},
		"lee":   {"STATUS notices (UNSEEN)"},
		"kim": {`LSUB "" INBOX.flags`, `LSUB "" INBOX.expunges`, `GETMETADATA "" /private/comment`, "GETMETADATA INBOX.notes /private/comment",
			"STATUS INBOX.expunges (MESSAGES)", "STATUS INBOX.flags (HIGHESTMODSEQ)"},
	}
	wantEqual := func(want bool) {
		t.Helper()
		for user, list := range queries {
			for _, query := range list {
				backend, _, _ := strings.Cut(s.as(t, s.be1, user, query), " OK")
				replica, _, _ := strings.Cut(s.as(t, s.be2, user, query), " OK")
				if (backend == replica) != want {
					t.Errorf("%s: want equal = %t for\n%s\nand\n%s", query, want, backend, replica)
				}
			}
		}
	}
	wantEqual(false)

	s.ctl(t, "backend", "replica", "sync", s.be1.Server, "require")
	s.awaitSync(t, s.be1, "protected")
	wantEqual(true)
	wantText(t, manageSieve(t, s.be2, "kim", "LISTSCRIPTS"), `"filter" ACTIVE`)
}

// The backend dies just after two users were renamed.
func TestFailoverOfAProtectedBackend(t *testing.T) {
	t.Parallel()
	s := startModeSite(t, 1, "require")
	for _, user := range []string{"pat", "lee"} {
		s.as(t, s.be1, "cyrus", "CREATE user."+user)
		s.as(t, s.be1, user, "CREATE INBOX.lists", "SUBSCRIBE INBOX.lists")
	}
	s.as(t, s.be1, "cyrus", "RENAME user.pat user.ann")
	s.awaitReplicated(t)
	s.ctl(t, "mailbox", "rename", "lee", "max", "--yes")

	s.be1.Kill()
	s.refused(t, nothingMissing, "backend", "fail-over", s.be1.Server, "--is-off")
	s.ctl(t, "backend", "fail-over", s.be1.Server, "--is-off", "--yes")

	t.Run("renamed users keep their subscriptions", func(t *testing.T) {
		for _, user := range []string{"ann", "max"} {
			wantText(t, s.as(t, s.be2, user, `LSUB "" *`), "INBOX.lists")
		}
	})
	t.Run("advice", s.testAdviceAfterFailover)
}
