package upgrade

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"murder/cluster/admin"
	"murder/fsm"
	"murder/internal/mailrepo"
	"murder/internal/objstore"
	"murder/test/cyrus"
	"murder/test/kit/harness"
	"murder/test/kit/mailuser"
	"murder/test/kit/safety"
	"murder/test/kit/wait"
)

// From cluster version 8 on, a fixture also has a repository of mail backups, and what a backend without a replica leaves in the
// settings: its disk usage, its repair after a restore, an unfinished restore of an account, and the records of user names.
const (
	loneServer    = "be3.rig.test"
	loneAgent     = "a3"
	repositoryDir = "repository"
	backupKeyFile = "repository.key"

	savedInbox      = "user.saved"
	unfinishedInbox = "user.unfinished"
)

// savedMail has a message for a pack, and one that is large enough for an object of its own.
var savedMail = []string{mailuser.Message("large", 300<<10), mailuser.Message("small", 500)}

// mailBackupArgs put the repository into the fixture's directory. No scheduled run starts.
func mailBackupArgs(t *testing.T, dir string) []string {
	must(t, os.Mkdir(filepath.Join(dir, repositoryDir), 0o700))
	return []string{"--set", "c1/backup.mail.repository=" + filepath.Join(dir, repositoryDir),
		"--set", "c1/backup.mail.key_file=" + filepath.Join(dir, backupKeyFile),
		"--set", "c1/backup.mail.start=" + time.Now().Add(12*time.Hour).Format("15:04")}
}

func runIMAP(t *testing.T, n *cyrus.Node, as string, commands ...string) {
	t.Helper()
	session, err := mailuser.User{Name: as}.Login(n.Addr(cyrus.IMAPPort))
	must(t, err)
	defer session.Close()

	for _, command := range commands {
		_, err := session.OK("%s", command)
		must(t, err)
	}
}

func awaitRestoreCounter(t *testing.T, c *harness.Cluster) {
	t.Helper()
	now := time.Now().UnixMilli()
	wait.Until(t, 4*patience, "a new restore counter", func() bool { return currentState(t, c).RestoreCounter(loneServer) > now })
}

// recordRestores saves two accounts, returns their backend to a time before them, and restores them.
func recordRestores(t *testing.T, c *harness.Cluster, lone *cyrus.Node) {
	t.Helper()
	runIMAP(t, lone, user, "CREATE user.leaver", "CREATE board")
	awaitRestoreCounter(t, c)
	must(t, lone.Stop())
	earlier, err := lone.Snapshot(cyrus.AllData)
	must(t, err)
	must(t, lone.Start())

	runIMAP(t, lone, user, "CREATE "+savedInbox, "CREATE "+unfinishedInbox)
	for _, text := range savedMail {
		runIMAP(t, lone, "saved", fmt.Sprintf("APPEND INBOX {%d+}\r\n%s", len(text), text))
	}
	ctl(t, c, "backup mail init")
	ctl(t, c, "backup mail run")
	awaitRestoreCounter(t, c)

	lone.Kill()
	must(t, lone.Mount(earlier))
	must(t, lone.Start())
	wait.Until(t, 4*patience, "the repair of the backend", func() bool {
		e, _ := currentState(t, c).Get(savedInbox)
		return e.Missing
	})
	wait.NoError(t, patience, func() error { // refused until the repair has ended
		_, err := c.Murderctl(t.Context(), "c1", "backup", "mail", "restore", "saved", "--yes")
		return err
	})

	spool := filepath.Join(lone.Dir(), "spool")
	must(t, exec.Command("chmod", "-R", "u-w", spool).Run())
	_, err = c.Murderctl(t.Context(), "c1", "backup", "mail", "restore", "unfinished", "--yes")
	if !currentState(t, c).Restoring(unfinishedInbox) {
		t.Fatalf("the restore to a read-only spool has left no mark: %v", err)
	}
	must(t, exec.Command("chmod", "-R", "u+w", spool).Run())
}

// recordNames stops the backend, so that the rights of reusedInbox's earlier user there cannot be removed.
func recordNames(t *testing.T, c *harness.Cluster, lone *cyrus.Node) {
	t.Helper()
	ctl(t, c, "mailbox rename leaver left --same-user --yes")
	ctl(t, c, "mailbox erase left --yes")
	runIMAP(t, lone, user, "SETACL board reused lr")
	must(t, lone.Stop())
}

func checkRestores(t *testing.T, name string, v *fsm.View) {
	t.Helper()
	if at, _ := v.Repaired(loneServer); at == 0 || v.RestoreCounter(loneServer) == 0 || v.UIDFloor() == 0 {
		t.Errorf(safety.Violation+"%s: repaired at %d, restore counter %d, UID floor %d", name, at, v.RestoreCounter(loneServer), v.UIDFloor())
	}
	if !v.Restoring(unfinishedInbox) || v.Restoring(savedInbox) {
		t.Errorf(safety.Violation+"%s: only %s must be marked as incomplete", name, unfinishedInbox)
	}

	var record admin.MailBackup
	must(t, json.Unmarshal([]byte(v.Setting("mail-backup/c1")), &record))
	isLone := func(r admin.MailBackupResult) bool {
		return r.Backend == loneServer && r.Accounts > 0 && !r.Oldest.IsZero()
	}
	if record.Node != "c1" || record.Run.IsZero() || !slices.ContainsFunc(record.Results, isLone) {
		t.Errorf("%s: the record of the mail backups is %+v", name, record)
	}

	digest := func(inbox string) string { return fmt.Sprintf("%x", sha256.Sum256([]byte(inbox))) }
	for _, key := range []string{"disk-history/" + loneServer,
		"name-exempt/" + digest("user.leaver"), "name-erased/" + digest("user.left"), "name-pending/" + digest(reusedInbox)} {
		if v.Setting(key) == "" {
			t.Errorf("%s: the setting %s is missing", name, key)
		}
	}
}

func checkRepository(t *testing.T, dir string) {
	t.Helper()
	key, err := mailrepo.ReadKey(filepath.Join(dir, backupKeyFile))
	must(t, err)
	repo, err := mailrepo.Open(t.Context(), objstore.Dir(filepath.Join(dir, repositoryDir)), key, t.TempDir())
	must(t, err)
	entries, err := repo.History(t.Context(), func(mailrepo.Entry) bool { return true })
	must(t, err)

	var names []string
	for _, e := range entries {
		names = append(names, string(e.Name))
	}
	want := []string{"board", savedInbox, "user.u1", "user.u2", "user.u3", unfinishedInbox} // user.leaver was erased
	if !slices.Equal(slices.Sorted(slices.Values(names)), want) {
		t.Fatalf(safety.Violation+"the repository has %q, want %q", names, want)
	}
	if faults, err := repo.Verify(t.Context(), entries, nil); len(faults) > 0 || err != nil {
		t.Errorf(safety.Violation+"the repository has the faults %+v: %v", faults, err)
	}
	if floor, err := repo.UIDFloor(t.Context()); floor == 0 || err != nil {
		t.Errorf(safety.Violation+"the repository's UID floor is %d: %v", floor, err)
	}

	saved := entries[slices.Index(names, savedInbox)]
	if got := savedMessages(t, repo, saved); !slices.Equal(got, savedMail) {
		t.Errorf(safety.Violation+"the saved mail is %.200q", got)
	}

	file, err := repo.OpenMap(t.Context(), saved.Run)
	must(t, err)
	defer file.Close()
	m, err := fsm.ReadSnapshot(file)
	must(t, err)
	if e, _ := m.View().Get(savedInbox); e.Location.Server() != loneServer {
		t.Errorf(safety.Violation+"the repository's map has %+v", e)
	}
}

// savedMessages returns the texts of an account's messages, sorted.
func savedMessages(t *testing.T, repo *mailrepo.Repository, e mailrepo.Entry) (texts []string) {
	t.Helper()
	index, err := repo.OpenIndex(t.Context(), e)
	must(t, err)
	defer index.Close()

	must(t, index.Files(t.Context(), func(string) bool { return true }, func(_ string, file *io.SectionReader) error {
		text, err := io.ReadAll(file)
		texts = append(texts, string(text))
		return err
	}))
	slices.Sort(texts)
	return texts
}
