//go:build cyrus

package backups

import (
	"encoding/json"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"murder/cluster/mailboxes/provision"
	"murder/test/cyrus"
	"murder/test/kit/imapline"
	"murder/test/kit/mailuser"
	"murder/test/kit/safety"
	"murder/test/kit/wait"
)

// fill gives a new user mail with a word: live, large, expunged and in a deleted folder, and also a script, a quota and a subscription.
func (s *site) fill(t *testing.T, n *cyrus.Node, user, word string) {
	t.Helper()
	s.as(t, n, "cyrus", "CREATE user."+user, "SETQUOTA user."+user+" (STORAGE 987654)")
	s.as(t, n, user, "CREATE INBOX.Old", "CREATE INBOX.Work", "SUBSCRIBE INBOX.Work", appendCommand("INBOX.Old", "", word+"-deleted"),
		appendCommand("INBOX.Work", "", word+"-work"), appendCommand("INBOX", `\Deleted`, word+"-expunged"), "SELECT INBOX", "CLOSE")
	s.deliver(t, word+"-large", largeSize, user)
	must[string](t)(mailuser.User{Name: user}.Sieve(n.Addr(cyrus.SievePort),
		`PUTSCRIPT "main" "if header :is \"X\" \"`+word+`-script\" { stop; }"`, `SETACTIVE "main"`))
	if n == s.be1 && strings.Contains(s.ctl(t, "backend", "replica", "list"), n.Server) {
		s.awaitReplicated(t)
	}
	s.as(t, n, user, "DELETE INBOX.Old")
}

// stored returns the files of a server that contain a text, apart from its logs and its record of deliveries.
func stored(t *testing.T, n *cyrus.Node, text string) (found []string) {
	for _, part := range cyrus.AllData {
		for _, name := range filesWith(filesIn(t, filepath.Join(n.Dir(), part)), text) {
			if !strings.HasPrefix(name, "deliver.db") && !strings.HasPrefix(name, "log/") {
				found = append(found, n.Name+"/"+part+"/"+name)
			}
		}
	}
	return found
}

// wantErased looks at all servers and at the first repository.
func (s *site) wantErased(t *testing.T, word string) {
	t.Helper()
	found := filesWith(unpack(t, s.repository, s.keyFile), word)
	for _, n := range s.rig.Backends() {
		found = append(found, stored(t, n, word)...)
	}
	if len(found) > 0 {
		t.Errorf("%s is still in %q", word, found)
	}
}

func (s *site) wantKept(t *testing.T, word string, nodes ...*cyrus.Node) {
	t.Helper()
	for _, n := range nodes {
		for _, part := range []string{"-deleted", "-work", "-large"} {
			if len(stored(t, n, word+part)) == 0 {
				t.Errorf("%s%s has lost %s", safety.Violation, n.Name, word+part)
			}
		}
	}
	if plain := unpack(t, s.repository, s.keyFile); len(filesWith(plain, word+"-work")) == 0 || len(filesWith(plain, word+"-large")) == 0 {
		t.Errorf("%sthe repository has lost the mail of %s", safety.Violation, word)
	}
}

func (s *site) erase(t *testing.T, args ...string) (r provision.EraseReport) {
	t.Helper()
	noError(t, json.Unmarshal([]byte(s.ctl(t, append([]string{"mailbox", "erase", "--yes", "-o", "json"}, args...)...)), &r))
	return r
}

// nextSecond separates events, because a deleted folder's name has only whole seconds.
func nextSecond() {
	time.Sleep(time.Until(time.Now().Truncate(time.Second).Add(1100 * time.Millisecond)))
}

func TestEraseLeavesNoMail(t *testing.T) {
	t.Parallel()
	eraseLeavesNoMail(t, cyrus.Options{HTTP: true})
}

func TestEraseLeavesNoMailInTheOldLayout(t *testing.T) {
	t.Parallel()
	if !cyrus.AtLeast(t, 3, 6) {
		t.Skip("it is the only layout")
	}
	eraseLeavesNoMail(t, cyrus.Options{HTTP: true, Conf: map[string][]string{"": {"mailbox_legacy_dirs: yes"}}})
}

func eraseLeavesNoMail(t *testing.T, o cyrus.Options) {
	s := startSite(t, siteOptions{Pair: true, Cyrus: o})
	s.fill(t, s.be1, "u1", "erased")
	s.fill(t, s.be1, "u2", "kept")
	addEventAndContact(t, s.be1, "u1")
	s.as(t, s.be1, "u1", "CREATE INBOX.Work.Sub", appendCommand("INBOX.Work.Sub", "", "erased-below"))
	s.deliver(t, "list", largeSize, "u1", "u2")
	s.as(t, s.be1, "u2", "SETACL INBOX.Work u1 lrs")
	s.as(t, s.be1, "u1", "SELECT user.u2.Work", `STORE 1 +FLAGS \Seen`)
	s.backUp(t)
	s.deliver(t, "erased-later", 500, "u1")
	s.backUp(t)
	s.awaitReplicated(t)

	wantText(t, s.fails(t, "mailbox", "erase", "u1"), "CANNOT", s.be1.Server, s.be2.Server, "DELETED.user.u1.Old", "repository of c1", "Not erased")
	s.wantKept(t, "erased", s.be1, s.be2)
	if events := s.ctl(t, "events", "--kind", "admin"); strings.Contains(events, "erased") {
		t.Errorf("the plan is in the audit log: %s", events)
	}
	r := s.erase(t, "u1")
	wantText(t, strings.Join(r.Remains, "\n"), "lists of runs", "audit log")
	uniqueID, _, _ := strings.Cut(r.ID, "/")

	s.wantErased(t, "erased")
	s.wantErased(t, "Lunch of u1")
	s.wantErased(t, "Friend of u1")
	s.wantKept(t, "kept", s.be1, s.be2)
	if left := s.ctl(t, "mailbox", "list", "*u1*", "-o", "plain") + s.as(t, s.be1, "u2", "GETACL INBOX.Work"); strings.Contains(left, "u1") {
		t.Errorf("the name is still in %s", left)
	}
	for _, n := range []*cyrus.Node{s.be1, s.be2} {
		for name := range filesIn(t, n.Dir()) {
			isUsers := strings.Contains(name, uniqueID) || strings.Contains(name, "/u1/")
			if isUsers && !strings.Contains(name, "lock/") && !strings.Contains(name, "counters") {
				t.Errorf("%s still has the file %s", n.Name, name)
			}
		}

		// Last, because it can create an empty database.
		left := s.as(t, n, "cyrus", `SYNCGET META u1`, `SYNCGET QUOTA user.u1`, `LIST "" *u1*`)
		if left != "" {
			t.Errorf("%s still has %s", n.Name, left)
		}
	}
	if len(filesWith(filesIn(t, s.export(t, "u2", "--at=0s")), mailuser.Message("list", largeSize))) != 1 {
		t.Errorf("%sthe other recipient's backup has lost the list mail", safety.Violation)
	}

	s.erase(t, "u1")
	s.ctl(t, "backup", "mail", "verify", "--all")
	wantText(t, s.ctl(t, "events", "--kind", "admin"), "user.u1", "was erased")

	s.fill(t, s.be1, "u1", "next") // replication continues, also under that name
	s.backUp(t)
	s.awaitReplicated(t)
	s.wantKept(t, "next", s.be1, s.be2)
	s.ctl(t, "backend", "reconcile")
	if report := s.fails(t, "doctor"); strings.Count(report, "problem ") != 1 || !strings.Contains(report, "problem quorum") {
		t.Errorf("doctor finds more than the single coordinator: %s", report)
	}
}

func TestEraseFollowsThePersonAndNotTheName(t *testing.T) {
	t.Parallel()
	s := startSite(t, siteOptions{Pair: true})
	for _, word := range []string{"first", "second"} {
		nextSecond()
		s.fill(t, s.be1, "u1", word)
		s.backUp(t)
		s.awaitReplicated(t)
		s.ctl(t, "mailbox", "delete", "u1", "--yes")
	}
	nextSecond()
	s.fill(t, s.be1, "u1", "renamed")
	s.backUp(t)
	nextSecond()
	s.ctl(t, "mailbox", "rename", "u1", "u2", "--yes")

	refusal := s.fails(t, "mailbox", "erase", "u1", "--yes")
	ids := regexp.MustCompile(`--id (\S+) \(deleted`).FindAllStringSubmatch(refusal, -1)
	renamed := regexp.MustCompile(`--id (\S+) \(last backup`).FindStringSubmatch(refusal)
	if len(ids) != 2 || renamed == nil {
		t.Fatalf("the choices are: %s", refusal)
	}
	wantText(t, s.fails(t, "mailbox", "erase", "u1", "--id", renamed[1], "--yes"), "now user.u2")

	nextSecond()
	s.fill(t, s.be1, "u1", "present")
	s.backUp(t)
	s.awaitReplicated(t)
	haveDeleted := []*cyrus.Node{s.be1, s.be2}
	if !cyrus.AtLeast(t, 3, 4) && len(stored(t, s.be2, "second-work")) == 0 { // the rename has purged them (sync_support.c, sync_apply_unuser)
		haveDeleted = haveDeleted[:1]
	}
	wantText(t, s.fails(t, "mailbox", "erase", "u2"), "other name, user.u1", "may be another person's")
	s.erase(t, "u2")
	s.wantErased(t, "renamed")

	earlier := ids[0][1]
	if _, validity, _ := strings.Cut(earlier, "/"); !strings.HasSuffix(ids[1][1], "/"+max(validity, ids[1][1][strings.Index(ids[1][1], "/")+1:])) {
		earlier = ids[1][1]
	}
	s.erase(t, "u1", "--id", earlier)
	s.wantErased(t, "first")
	s.wantKept(t, "present", s.be1, s.be2)
	for _, n := range []*cyrus.Node{s.be1, s.be2} {
		scripts := must[string](t)(mailuser.User{Name: "u1"}.Sieve(n.Addr(cyrus.SievePort), "LISTSCRIPTS", `GETSCRIPT "main"`))
		wantText(t, scripts, "ACTIVE", "present-script")
	}

	s.erase(t, "u1")
	wantText(t, s.fails(t, "mailbox", "erase", "u1", "--yes"), "already erased", "(deleted") // it does not go on to the earlier user
	s.wantErased(t, "present")
	s.wantKept(t, "second", haveDeleted...)
}

func TestEraseSparesDeletedFoldersOnAnOldReplica(t *testing.T) {
	t.Parallel()
	if cyrus.AtLeast(t, 3, 6) {
		t.Skip("removing a user's files purges no deleted folder")
	}
	s := startSite(t, siteOptions{Pair: true})
	s.fill(t, s.be1, "u1", "earlier")
	s.backUp(t)
	s.ctl(t, "mailbox", "delete", "u1", "--yes")
	nextSecond()
	s.fill(t, s.be1, "u1", "erased")
	s.awaitReplicated(t)
	s.as(t, s.be2, "cyrus", "LOCALCREATE user.u1.Stray")

	wantText(t, s.fails(t, "mailbox", "erase", "u1", "--yes"), "PARTLY ERASED", s.be2.Server+" may still have scripts", "cyr_expire")
	s.wantKept(t, "earlier", s.be1, s.be2)

	nextSecond()
	for _, n := range s.rig.Backends() {
		must[string](t)(n.Exec("cyr_expire", "-D", "0"))
	}
	s.erase(t, "u1")
	s.wantErased(t, "erased")
	if left := s.as(t, s.be2, "cyrus", `LIST "" *u1*`); left != "" {
		t.Errorf("the replica still has %s", left)
	}
}

func TestEraseOfAUserWhoIsOnlyInBackups(t *testing.T) {
	t.Parallel()
	s := startSite(t, siteOptions{Pair: true, Cyrus: cyrus.Options{Conf: map[string][]string{"": {"delete_mode: immediate"}}}})
	s.fill(t, s.be1, "u1", "erased")
	s.fill(t, s.be1, "u2", "kept")
	if cyrus.AtLeast(t, 3, 6) { // it does not report an immediate deletion
		s.ctl(t, "mailbox", "remove-record", "user.u1.Old", "--yes")
		s.ctl(t, "mailbox", "remove-record", "user.u2.Old", "--yes")
	}
	s.backUp(t)
	s.ctl(t, "mailbox", "delete", "u1", "--permanent", "--yes")
	s.backUp(t, "u2")

	s.erase(t, "u1")
	s.wantErased(t, "erased")
	s.erase(t, "u2")
	s.wantErased(t, "kept")
	wantText(t, s.fails(t, "mailbox", "erase", "u3", "--yes"), "no server and no backup")
}

func TestEraseContinuesAfterOutages(t *testing.T) {
	t.Parallel()
	passwords := filepath.Join(t.TempDir(), "app-passwords")
	noError(t, os.WriteFile(passwords, nil, 0o600))
	s := startSite(t, siteOptions{Pair: true, Coordinators: 3, BackupNodes: []string{"c3"}, Settings: []string{"f1/users.app_passwords=" + passwords}})
	s.fill(t, s.be1, "u1", "erased")
	s.fill(t, s.be1, "u2", "kept")
	var app struct{ Password string }
	noError(t, json.Unmarshal([]byte(s.ctl(t, "user", "app-password", "add", "u1", "--label", "phone", "--file", passwords, "-o", "json")), &app))
	logsIn := func() bool {
		c, err := imapline.Login(s.Addr("f1", "imap"), "u1", app.Password)
		if err == nil {
			c.Close()
		}
		return err == nil
	}
	wait.Until(t, patience, "the app password works", logsIn)
	s.backUp(t)
	s.awaitReplicated(t)

	noError(t, s.be2.Stop())
	noError(t, s.Stop("c3"))
	wantText(t, s.fails(t, "mailbox", "erase", "u1", "--yes"), "PARTLY ERASED", s.be2.Server+" may still have mail", "repository of c3", "app-password remove")
	if left := stored(t, s.be1, "erased"); len(left) > 0 {
		t.Errorf("the backend still has %q", left)
	}

	noError(t, s.be2.Start())
	noError(t, s.Start("c3"))
	s.awaitReplicated(t)
	s.at = "c2"
	wait.Until(t, patience, "the erasure is complete", func() bool {
		out, err := s.Murderctl(t.Context(), s.at, "mailbox", "erase", "u1", "--yes")
		t.Log(string(out), err)
		return err == nil
	})
	s.wantErased(t, "erased")
	s.wantKept(t, "kept", s.be1, s.be2)
	wantText(t, s.ctl(t, "events", "--kind", "admin"), "could not be erased", "was erased")

	s.ctl(t, "mailbox", "create", "u1", "--reuse-name", "--backend", s.be1.Server) // it is refused for a name with app passwords
	if logsIn() {
		t.Errorf("%sthe app password opens the next user's mail", safety.Violation)
	}
}

func TestUnfinishedErasureSparesTheNextUser(t *testing.T) {
	t.Parallel()
	s := startSite(t, siteOptions{})
	s.fill(t, s.be1, "u1", "erased")
	s.backUp(t)
	noError(t, os.Rename(s.repository, s.repository+".unmounted"))
	s.fails(t, "mailbox", "erase", "u1", "--yes")
	noError(t, os.Rename(s.repository+".unmounted", s.repository))

	nextSecond()
	s.fill(t, s.be1, "u1", "next")
	s.backUp(t)
	id := regexp.MustCompile(`--id (\S+) to finish`).FindStringSubmatch(s.fails(t, "mailbox", "erase", "u1", "--yes"))
	if id == nil {
		t.Fatal("the refusal names no ID")
	}
	s.erase(t, "u1", "--id", id[1])
	s.wantErased(t, "erased")
	s.wantKept(t, "next", s.be1)
}

func TestEraseRemovesOldFilesAndAllRepositories(t *testing.T) {
	t.Parallel()
	s := startSite(t, siteOptions{Coordinators: 3, BackupNodes: []string{"c1", "c2"},
		Settings: []string{"move.keep=24h", `c2/backup.mail.backends=["be2.rig.test"]`}})
	s.fill(t, s.be1, "u1", "erased")
	s.fill(t, s.be1, "u2", "kept")
	s.backUp(t)
	s.ctl(t, "move", "user", "u1", "--to", s.be2.Server, "--yes")
	s.backUp(t)
	if len(stored(t, s.be1, "erased-work")) == 0 {
		t.Log("this release leaves no old files")
	}

	if r := s.erase(t, "u1"); len(r.Backups) != 2 {
		t.Errorf("the user was in the repositories of %q", r.Backups)
	}
	s.wantErased(t, "erased")
	s.wantKept(t, "kept", s.be1)
	second := filepath.Join(filepath.Dir(s.repository), "c2")
	if left := filesWith(unpack(t, second, second+".key"), "erased"); len(left) > 0 {
		t.Errorf("the second repository still has %q", left)
	}
	if report := s.ctl(t, "doctor"); strings.Contains(report, "left files") {
		t.Error(report)
	}
}

func TestEraseRefusesSharedFiles(t *testing.T) {
	t.Parallel()
	if !cyrus.AtLeast(t, 3, 6) {
		t.Skip("each name has its own files")
	}
	s := startSite(t, siteOptions{})
	const sameID = " (MAILBOXID aaaaaaaaaaaaaaaaaaaaaaaa)"
	s.as(t, s.be1, "cyrus", "CREATE user.u1", "CREATE user.u2", "CREATE user.u1.Work"+sameID, "CREATE user.u2.Work"+sameID)
	s.as(t, s.be1, "u2", appendCommand("INBOX.Work", "", "kept"))

	wantText(t, s.fails(t, "mailbox", "erase", "u1", "--yes"), "same unique ID")
	if len(stored(t, s.be1, mailuser.Message("kept", 500))) == 0 {
		t.Errorf("%sthe other user's mail is gone", safety.Violation)
	}
}
