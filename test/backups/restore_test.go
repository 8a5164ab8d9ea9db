//go:build cyrus

package backups

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"murder/test/cyrus"
	"murder/test/kit/imapline"
	"murder/test/kit/mailuser"
	"murder/test/kit/manual"
	"murder/test/kit/wait"
)

const expungeAll = `STORE 1:* +FLAGS.SILENT (\Deleted)`

func TestRestoreAPairOnAnotherBackend(t *testing.T) {
	t.Parallel()
	s := startSite(t, siteOptions{Pair: true, Coordinators: 2, Cyrus: cyrus.Options{Backends: 3, HTTP: true, BackgroundPush: true}})
	be3 := s.rig.Node("be3")
	s.at = "c2" // which forwards

	u1 := s.createSaved(t, s.be1, "u1")
	wantText(t, calendar(t, s.be1, "PUT", "Default/dentist.ics", dentist), "201")
	s.as(t, s.be1, "cyrus", "CREATE team", "SETACL team u1 lrswia", "SETACL team u3 lrs", "CREATE user.u2", "CREATE user.u3", "CREATE user.u4")
	c := must[*imapline.Conn](t)(u1.Login(s.be1.Addr(cyrus.IMAPPort)))
	noError(t, mailuser.Fill(c, "team", "team", 3, 1000))
	c.Close()
	s.deliver(t, "large", 400_000, "u1", "u2", "u3", "u4")
	s.as(t, s.be1, "u2", "CREATE INBOX.old", "SELECT INBOX", "COPY 1 INBOX.old", "SETACL INBOX u1 lr")
	s.as(t, s.be1, "u3", "SELECT team", `STORE 2 +FLAGS (\Seen)`)
	before := picture(t, s.be1, u1, "team")
	s.backUp(t)

	lost := s.awaitDelivery(t, s.be1, "lost", "u1")
	s.as(t, s.be1, "u2", "DELETEACL INBOX u1", "RENAME INBOX.old INBOX.renamed", "CREATE INBOX.later")
	s.ctl(t, "mailbox", "delete", "u4", "--yes")
	s.ctl(t, "mailbox", "create", "u4", "--reuse-name", "--backend", s.be1.Server) // for another person
	s.ctl(t, "mailbox", "rename", "u2", "u6", "--yes")
	s.as(t, s.be1, "cyrus", "CREATE user.u5")
	s.awaitDelivery(t, s.be1, "unsaved", "u5")

	page := must[*manual.Page](t)(manual.Read(restorePage))
	plan := typed(t, page, "Restore a backend", "be1", s.be1.Server, "be3", be3.Server)
	wantText(t, s.fails(t, plan...), "responds")
	s.be1.Kill()
	wantText(t, s.fails(t, plan...), "backend fail-over")
	s.be2.Kill()
	s.wantDeferred(t, "u1")
	s.AwaitOutput(t, s.at, "doctor", "restore-mail.md#restore-a-backend")

	shown := s.fails(t, plan...)
	t.Log(shown)
	wantText(t, shown, "6 accounts", "user.u4, user.u5")
	s.interrupt(t, "--backend", "be1", "--to", "be3")
	s.AwaitOutput(t, s.at, "backend reconcile be3", "compared with the map")
	s.wantDeferred(t, "u1")
	wantText(t, s.restore(t, "u6"), "restored 1 account with 2 messages")
	t.Log(s.ctl(t, typed(t, page, "Restore a backend", "be1", s.be1.Server, "be3", be3.Server)...))
	wantText(t, s.restore(t, "--backend", s.be1.Server, "--to", be3.Server), "restored 0 messages")
	wantText(t, s.ctl(t, typed(t, page, "Restore a backend", "@example.org", "u1", `"2026-03-01 01:00"`, "1h")...), "lost@example.org", s.be1.Server)

	wantSame(t, before, picture(t, be3, u1, "team"))
	wantText(t, calendar(t, be3, "GET", "Default/dentist.ics", ""), "SUMMARY:Dentist")
	wantText(t, s.as(t, be3, "u3", "EXAMINE team", "UID SEARCH SEEN"), "SEARCH 2")
	if uid := s.awaitDelivery(t, be3, "new", "u1"); uid <= lost {
		t.Errorf("new mail has the UID %d, and lost mail had %d", uid, lost)
	}

	s.wantNoRights(t, be3, "user.u6", "u1")
	s.wantMessages(t, be3, "u6", "INBOX.renamed", 1)
	s.wantMessages(t, be3, "u6", "INBOX.later", 0)
	s.wantMessages(t, be3, "u4", "INBOX", 0)
	for _, user := range []string{"u4", "u5", "u6"} {
		s.awaitDelivery(t, be3, "new", user)
	}
	if left := s.ctl(t, "mailbox", "list", "--server", s.be1.Server, "-o", "plain"); strings.Contains(left, "user.") {
		t.Errorf("still on the lost backend:\n%s", left)
	}
	s.backUp(t)
	wantText(t, s.ctl(t, "events", "--kind", "admin"), "was restored from a mail backup")

	s.ctl(t, "backend", "remove", s.be2.Server, "--yes")
	noError(t, s.be1.Start()) // its disks have been recovered after all
	returned := s.fails(t, "backend", "return", s.be1.Server, "--rejoin", "--yes")
	t.Log(returned)
	wantText(t, returned, "1 message and 0 mailboxes recovered", "user.u5 stays on")
	s.wantMessages(t, s.be1, "u5", "INBOX", 1)
	s.wantMessages(t, be3, "u1", "INBOX", 8)
	s.wantMessages(t, be3, "u4", "INBOX", 1)
}

func TestRestoreAReinstalledPairTwice(t *testing.T) {
	t.Parallel()
	s := startSite(t, siteOptions{Pair: true})
	u1 := s.createSaved(t, s.be1, "u1")
	s.deliver(t, "large", 400_000, "u1")
	before := picture(t, s.be1, u1)
	s.backUp(t)
	lost := s.awaitDelivery(t, s.be1, "lost", "u1")

	for round := range 2 {
		s.be1.Kill()
		reinstall(t, s.be2)
		reinstall(t, s.be1)
		s.AwaitOutput(t, s.at, "backup mail restore --backend be1 --to be1", "1 account")
		s.wantDeferred(t, "u1")
		s.AwaitOutput(t, s.at, "doctor", "backup mail restore --backend "+s.be1.Server+" --to "+s.be1.Server)

		if round == 0 { // an unfinished account stays out of reach, and out of the backups
			s.interrupt(t, "--backend", "be1", "--to", "be1")
			noError(t, s.be1.Restart())
			s.AwaitOutput(t, s.at, "backend reconcile be1", "compared with the map")
			s.wantDeferred(t, "u1")
			wantText(t, s.fails(t, "backup", "mail", "run"), "user.u1")
			s.ctl(t, "backend", "replica", "sync", s.be1.Server, "prefer")
			wantText(t, s.restore(t, "--backend", "be1", "--to", "be1"), "postqueue -f")
		} else {
			s.restore(t, "u1")
		}

		wantSame(t, before, picture(t, s.be2, u1))
		wantSame(t, before, picture(t, s.be1, u1))
		uid := s.awaitDelivery(t, s.be1, "new", "u1")
		if uid <= lost {
			t.Errorf("new mail has the UID %d, and lost mail had %d", uid, lost)
		}
		lost = uid
	}
}

// interrupt makes a restore fail when it reads the large message.
func (s *site) interrupt(t *testing.T, args ...string) {
	t.Helper()
	object := must[[]string](t)(filepath.Glob(filepath.Join(s.repository, "large/*/*")))[0]
	noError(t, os.Rename(object, object+".aside"))
	noError(t, os.Symlink(object, object))
	wantText(t, s.refusedRestore(t, args...), "symbolic links")
	noError(t, os.Rename(object+".aside", object))
}

func TestRestoreAddsOnlyWhatIsLacking(t *testing.T) {
	t.Parallel()
	s := startSite(t, siteOptions{Cyrus: cyrus.Options{HTTP: true}})
	s.create(t, s.be1, "u1")
	wantText(t, calendar(t, s.be1, "MKCALENDAR", "work/", ""), "201")
	wantText(t, calendar(t, s.be1, "PUT", "work/dentist.ics", dentist), "201")
	s.deliver(t, "fleeting", 500, "u1")
	s.as(t, s.be1, "u1", "SELECT INBOX", `STORE 6 +FLAGS (\Deleted)`, "EXPUNGE")
	read := func() string {
		_, messages, _ := strings.Cut(s.as(t, s.be1, "u1", "EXAMINE INBOX.shared", "FETCH 1:* (FLAGS INTERNALDATE BODY.PEEK[])"), "* 1 FETCH")
		return strings.NewReplacer(`\Recent `, "", `\Recent`, "").Replace(messages)
	}
	before := read()
	s.backUp(t)

	s.as(t, s.be1, "u1", "SELECT INBOX.shared", expungeAll, "EXPUNGE", "SELECT INBOX.f0", "MOVE 1:3 INBOX.load", `STORE 1 FLAGS (\Draft)`,
		"SETACL INBOX.f1 u2 lr", "DELETE INBOX.f1")
	wantText(t, calendar(t, s.be1, "DELETE", "work/", ""), "204")
	s.deliver(t, "newer", 500, "u1")
	wantText(t, s.refusedRestore(t, "nobody"), "no mail backup")
	wantText(t, s.fails(t, "backup", "mail", "restore", "u1"), "mailbox undelete user.u1.f1")
	purge(t, s.be1)
	if s.be1.Release().AtLeast(t, 3, 6) {
		wantText(t, s.ctl(t, "mailbox", "unexpunge", "u1", "-o", "json"), "murderctl backup mail restore user.u1")
	}

	page := must[*manual.Page](t)(manual.Read(restorePage))
	shown := s.fails(t, typed(t, page, "Restore a user's mail", "jane", "u1")...)
	t.Log(shown)
	wantText(t, shown, "user.u1.shared gets back 10 messages", "user.u1.f1 is created with 10 messages")
	apply := typed(t, page, "Restore a user's mail", "jane", "u1")
	var both sync.WaitGroup
	for range 2 {
		both.Go(func() {
			out, err := s.Murderctl(t.Context(), s.at, apply...)
			if t.Log(string(out)); err != nil {
				t.Error(err)
			}
		})
	}
	both.Wait()
	wantText(t, s.restore(t, "u1"), "restored 0 messages")

	if after := read(); after != before {
		t.Errorf("the messages were\n%.900s\nand are\n%.900s", before, after)
	}
	if s.be1.Release().AtLeast(t, 3, 6) {
		wantText(t, s.as(t, s.be1, "u1", "EXAMINE INBOX.shared", "FETCH 1 (ANNOTATION (/comment value.priv))"), "my note")
	}
	wantText(t, s.as(t, s.be1, "u1", "EXAMINE INBOX.f0", "FETCH 1 FLAGS"), `\Draft`)
	wantText(t, calendar(t, s.be1, "GET", "work/dentist.ics", ""), "SUMMARY:Dentist")
	wantText(t, s.ctl(t, "mailbox", "show", "user.u1.f1"), s.be1.Server)
	for folder, count := range map[string]int{"INBOX": 6, "INBOX.f0": 7, "INBOX.f1": 10, "INBOX.load": 4} {
		s.wantMessages(t, s.be1, "u1", folder, count)
	}

	s.backUp(t) // which no longer has the message
	wantText(t, s.restore(t, "u1", "--message-id", "fleeting@example.org"), "restored 1 message ")
	s.wantMessages(t, s.be1, "u1", "INBOX", 7)
}

func TestRestoreContinuesAfterAKill(t *testing.T) {
	const count = 2100 // three parts

	s := startSite(t, siteOptions{Cyrus: cyrus.Options{TempDir: onDisk}}) // the restore must take time
	s.as(t, s.be1, "cyrus", "CREATE user.u1")
	c := must[*imapline.Conn](t)(mailuser.User{Name: "u1"}.Login(s.be1.Addr(cyrus.IMAPPort)))
	defer c.Close()
	c.Patience = patience
	noError(t, mailuser.Fill(c, "INBOX", "many", count, 300))
	s.backUp(t)
	saved := time.Now().Format(time.RFC3339)

	killedHalfway := func() {
		ctx, cancel := context.WithCancel(t.Context())
		var command sync.WaitGroup
		defer command.Wait()
		defer cancel()
		command.Go(func() { _, _ = s.Murderctl(ctx, s.at, "backup", "mail", "restore", "u1", "--at", saved, "--yes") })
		wait.Until(t, patience, "the first messages are back", func() bool {
			r, err := c.OK("STATUS INBOX (MESSAGES)")
			return err == nil && !strings.Contains(fmt.Sprint(r.Lines), "MESSAGES 0")
		})
		noError(t, s.Kill("c1"))
		t.Log(s.as(t, s.be1, "u1", "STATUS INBOX (MESSAGES)"))

		noError(t, s.Start("c1"))
		s.AwaitOutput(t, s.at, "backup mail restore u1", "The backup is from")
		s.restore(t, "u1", "--at", saved)
		s.wantMessages(t, s.be1, "u1", "INBOX", count)
	}

	s.as(t, s.be1, "u1", "SELECT INBOX", expungeAll, "EXPUNGE")
	purge(t, s.be1)
	killedHalfway()

	s.ctl(t, "mailbox", "delete", "u1", "--yes")
	purge(t, s.be1)
	c = must[*imapline.Conn](t)(mailuser.User{Name: "u1"}.Login(s.be1.Addr(cyrus.IMAPPort)))
	defer c.Close()
	killedHalfway()
	s.awaitDelivery(t, s.be1, "new", "u1")
}

func TestRestoreKeepsOwnersApart(t *testing.T) {
	t.Parallel()
	s := startSite(t, siteOptions{})
	s.as(t, s.be1, "cyrus", "CREATE user.u1", "CREATE user.u2", "CREATE user.u3")
	s.deliver(t, "private", 500, "u1", "u2")
	for _, user := range []string{"u1", "u2"} {
		s.as(t, s.be1, user, "CREATE INBOX.plans", "SETACL INBOX.plans u3 lr", "SELECT INBOX", "MOVE 1 INBOX.plans")
	}
	s.backUp(t)
	saved := time.Now().Format(time.RFC3339)

	s.as(t, s.be1, "u2", "DELETEACL INBOX.plans u3")
	s.ctl(t, "mailbox", "delete", "u1", "--yes")
	s.ctl(t, "mailbox", "delete", "u2", "--yes")
	wantText(t, s.refusedRestore(t, "u2"), "mailbox undelete")
	purge(t, s.be1)
	s.ctl(t, "mailbox", "create", "u1", "--reuse-name", "--backend", s.be1.Server)

	wantText(t, s.refusedRestore(t, "u1"), "another account", "--into")
	awaitNextSecond(t)
	s.backUp(t)
	wantText(t, s.restore(t, "u1"), "restored 0 messages")
	wantText(t, s.refusedRestore(t, "u1", "--at", saved), "another account")
	wantText(t, s.refusedRestore(t, "u1", "--message-id", "private@example.org"), "no mail backup")
	if folders := s.as(t, s.be1, "u1", `LIST "" *`); strings.Contains(folders, "plans") {
		t.Errorf("the new u1 has:\n%s", folders)
	}

	for range 2 {
		s.restore(t, "u1", "--at", saved, "--into", "user.u3.earlier")
		s.wantMessages(t, s.be1, "u3", "INBOX.earlier.plans", 1)
	}

	wantText(t, s.fails(t, "backup", "mail", "restore", "u2"), "user.u2.plans does not get its former rights back: u3 lr")
	s.restore(t, "u2", "--to", "be2")
	s.wantMessages(t, s.be2, "u2", "INBOX.plans", 1)
	s.wantNoRights(t, s.be2, "user.u2.plans", "u3")
	s.awaitDelivery(t, s.be2, "new", "u2")
}

func TestRestoreAfterTheLossOfEveryHost(t *testing.T) {
	t.Parallel()
	s3 := startBucket(t)
	old := startSite(t, siteOptions{Settings: s3.settings()})
	u1, u2 := old.createSaved(t, old.be1, "u1"), old.createSaved(t, old.be2, "u2")
	old.interruptRuns(t, s3)
	before1, before2 := picture(t, old.be1, u1), picture(t, old.be2, u2)
	old.ctl(t, "user", "lock", "u2", "--reason", "test")
	old.backUp(t)
	lost := old.awaitDelivery(t, old.be1, "lost", "u1")

	for range 2 { // the second time, only the repository knows the UIDs of the first
		old.be1.Kill()
		old.be2.Kill()
		for _, id := range old.Nodes() {
			noError(t, old.Kill(id))
		}

		s := startSite(t, siteOptions{Uninitialized: true, Settings: append(s3.settings(), "c1/backup.mail.key_file="+old.keyFile)})
		s.keyFile = old.keyFile
		const heading = "Every host is lost"
		page := must[*manual.Page](t)(manual.Read(restorePage))
		t.Log(s.ctl(t, append(typed(t, page, heading, "s3://s3.example.org/mail/backups", s3.location),
			"--key-file", s.keyFile, "--credentials-file", s3.credentialsFile)...))
		s.wantDeferred(t, "u1")
		t.Log(s.ctl(t, typed(t, page, heading)...))
		s.wantDeferred(t, "u2")
		s.restore(t, "--backend", "be2", "--to", "be2")

		wantSame(t, before1, picture(t, s.be1, u1))
		wantSame(t, before2, picture(t, s.be2, u2))
		status, _ := s.Murderctl(t.Context(), s.at, "user", "status", "u2")
		wantText(t, string(status), "locked")
		uid := s.awaitDelivery(t, s.be1, "new", "u1")
		if uid <= lost {
			t.Errorf("new mail has the UID %d, and lost mail had %d", uid, lost)
		}
		old, lost = s, uid
	}

	old.ctl(t, "backup", "mail", "init", "--take-over")
	if run := old.backUp(t); run.Fetched != 1 {
		t.Errorf("the new cluster's first run: %+v", run)
	}
}
