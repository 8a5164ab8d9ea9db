//go:build cyrus

package moves

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"murder/cluster/mailboxes/provision"
	"murder/internal/backend"
	"murder/internal/cyrusadmin"
	"murder/internal/cyrustool"
	"murder/internal/mbox"
	"murder/internal/unexpunge"
	"murder/test/cyrus"
	"murder/test/kit/harness"
	"murder/test/kit/mailuser"
)

type unexpungeSite struct{ returnSite }

func (s unexpungeSite) admin(t *testing.T) *cyrusadmin.Client {
	settings := backend.Settings{Host: s.be1.Host, TLS: backend.NoTLS, Authname: "cyrus", Password: "labpass"}
	dialer := cyrusadmin.Dialer{Authname: "cyrus", Settings: func(mbox.Server) (backend.Settings, error) { return settings, nil }}
	c := must[*cyrusadmin.Client](t)(dialer.Dial(t.Context(), mbox.Server(s.be1.Server)))
	t.Cleanup(c.Close)
	return c
}

// requireUnexpunge skips the rest of a test on an old Cyrus, for which the command must name Cyrus's own tool.
func (s *pairSite) requireUnexpunge(t *testing.T, user string) {
	if !strings.Contains(s.as(t, s.be1, "cyrus", "CAPABILITY"), "X-SIEVE-MAILBOX") {
		s.refused(t, cyrustool.Command("unexpunge", "-l -- user."+user), "mailbox", "unexpunge", user)
		t.Skip("needs Cyrus 3.6")
	}
}

func (s unexpungeSite) empty(t *testing.T, user, mailbox string) {
	s.as(t, s.be1, user, "SELECT "+mailbox, `STORE 1:* +FLAGS.SILENT (\Deleted)`, "CLOSE")
}

// restore returns the notes.
func (s unexpungeSite) restore(t *testing.T, want int, args ...string) string {
	t.Helper()
	var report provision.UnexpungeReport
	noError(t, s.MurderctlJSON(t.Context(), s.at, &report, append([]string{"mailbox", "unexpunge", "--yes"}, args...)...))
	if report.Messages != want {
		t.Fatalf("%q: want %d messages: %+v", args, want, report)
	}
	s.AwaitEqual(t)
	return strings.Join(report.Notes, "\n")
}

func (s unexpungeSite) find(t *testing.T, folders ...mbox.Name) *unexpunge.Plan {
	q := unexpunge.Query{Folders: folders, From: func(mbox.Name) bool { return true }}
	return must[*unexpunge.Plan](t)(unexpunge.Find(t.Context(), s.admin(t), q))
}

func mayAlwaysWrite(mbox.Name) error { return nil }

func TestMailboxUnexpunge(t *testing.T) {
	t.Parallel()
	users := []string{"jane", "kim", "lee", "max", "pat", "sam", "tom", "una", "val", "wes"}
	s := unexpungeSite{returnSite{startPairSite(t, harness.Options{Coordinators: 1, Frontends: 1}, cyrus.Options{Users: users, NoPush: true})}}
	for _, user := range users {
		s.as(t, s.be1, "cyrus", "CREATE user."+user)
	}
	s.requireUnexpunge(t, "jane")

	t.Run("selection", s.testSelection)
	t.Run("the same message", s.testSameMessage)
	t.Run("quota and purged files", s.testQuotaAndPurge)
	t.Run("interrupted and concurrent", s.testConcurrent)
	t.Run("reused name and shared mailbox", s.testOwners)
	t.Run("changed folder", s.testChangedFolder)
	t.Run("later changes", s.testLaterChanges)
	t.Run("hidden mail", s.testHiddenMail)
	t.Run("uploaded again", s.testUploadedAgain)
	t.Run("move", s.testMove)
}

func (s unexpungeSite) testSelection(t *testing.T) {
	s.as(t, s.be1, "jane", "CREATE INBOX.Work", `CREATE INBOX.Bin (USE (\Trash))`)
	for _, id := range []string{"filed", "emptied", "binned", "byhand", "direct"} {
		s.put(t, s.be1, "jane", "INBOX", id)
	}
	s.put(t, s.be1, "jane", "INBOX.Work", "work")
	s.empty(t, "jane", "INBOX.Work")
	s.as(t, s.be1, "jane", "SELECT INBOX", "UID MOVE 1 INBOX.Work", "UID MOVE 2 INBOX.Bin")
	s.empty(t, "jane", "INBOX.Bin")
	s.as(t, s.be1, "jane", "SELECT INBOX", "UID MOVE 3 INBOX.Bin")
	s.empty(t, "jane", "INBOX")
	s.exec(t, s.be1, "unexpunge", "-u", "-d", "user.jane", "4")
	_, err := mailuser.User{Name: "jane"}.Sieve(s.be1.Addr(cyrus.SievePort), `PUTSCRIPT "a" "discard;"`, `PUTSCRIPT "a" "keep;"`)
	noError(t, err)

	s.refused(t, "ends before it begins", "mailbox", "unexpunge", "jane", "--until", "2d")
	s.restore(t, 0, "jane", "--until", "1h")
	s.restore(t, 0, "jane", "--since", time.Now().Add(time.Hour).Format(time.RFC3339))
	s.restore(t, 1, "user.jane.Bin")
	wantIn(t, s.restore(t, 1, "jane", "--only"), "1 message that user.jane.Bin has", "1 message that user.jane.Work has")
	s.refused(t, "user.jane.Work gets back 1 message", "mailbox", "unexpunge", "jane")
	s.restore(t, 1, "jane")
	s.restore(t, 0, "jane")

	s.wantMail(t, "jane", "INBOX", "byhand", "emptied", "direct")
	s.wantMail(t, "jane", "INBOX.Work", "filed", "work")
	s.wantMail(t, "jane", "INBOX.Bin", "binned")
	wantIn(t, s.ctl(t, "events", "--kind", "admin"), "was unexpunged (1 message to 1 folder")
}

func (s unexpungeSite) testSameMessage(t *testing.T) {
	text := mailuser.Message("kept", 500)
	s.as(t, s.be1, "kim", "SETACL INBOX lee lr", `SETMETADATA INBOX (/private/comment "mine")`,
		fmt.Sprintf("APPEND INBOX (\\Seen \\Flagged Tax) \"01-Feb-2020 10:00:00 +0000\" {%d+}\r\n%s", len(text), text),
		"SELECT INBOX", `STORE 1 ANNOTATION (/comment (value.priv "my note"))`)
	s.empty(t, "kim", "INBOX")
	modSeq := s.statusItem(t, s.be1, "kim", "INBOX", "HIGHESTMODSEQ")
	open, err := mailuser.User{Name: "kim"}.Login(s.be1.Addr(cyrus.IMAPPort))
	noError(t, err)
	defer open.Close()
	_, err = open.OK("SELECT INBOX")
	noError(t, err)

	s.ctl(t, "user", "lock", "kim", "--reason", "stolen")
	s.restore(t, 1, "kim")
	reply, err := open.OK("NOOP")
	noError(t, err)
	wantIn(t, strings.Join(reply.Lines, "\n"), "* 1 EXISTS")

	fetch := fmt.Sprintf("UID FETCH 1:* (FLAGS INTERNALDATE BODY.PEEK[] ANNOTATION (/comment value.priv)) (CHANGEDSINCE %d)", modSeq)
	wantIn(t, s.as(t, s.be1, "kim", "SELECT INBOX", "EXPUNGE", fetch), `\Flagged \Seen Tax)`, "1-Feb-2020", "UID 2", "my note", text)
	wantIn(t, s.as(t, s.be1, "kim", "GETACL INBOX"), "lee lr")
	wantIn(t, s.as(t, s.be1, "kim", "GETMETADATA INBOX /private/comment"), "mine")
	if out := s.exec(t, s.be1, "reconstruct", "-n", "-G", "user.kim"); out != "user.kim" {
		t.Errorf("reconstruct finds faults: %s", out)
	}

	s.empty(t, "kim", "INBOX")
	s.restore(t, 1, "kim") // of two expunged records
}

func (s unexpungeSite) testQuotaAndPurge(t *testing.T) {
	s.put(t, s.be1, "lee", "INBOX", "purged")
	s.put(t, s.be1, "lee", "INBOX", "kept")
	s.empty(t, "lee", "INBOX")
	runShell(t, s.be1, `rm "$(cyrus mbpath user.lee)/1."`)

	s.as(t, s.be1, "cyrus", "SETQUOTA user.lee (STORAGE 1)")
	s.refused(t, "raise the quota", "mailbox", "unexpunge", "lee", "--yes")
	s.as(t, s.be1, "cyrus", "SETQUOTA user.lee (MESSAGE 1)")
	s.refused(t, "1 of its quota of 1 message", "mailbox", "unexpunge", "lee", "--yes")
	s.as(t, s.be1, "cyrus", "SETQUOTA user.lee (STORAGE 100 MESSAGE 9)")
	wantIn(t, s.restore(t, 1, "lee"), "Only in a backup: 1 message")
	s.wantMail(t, "lee", "INBOX", "kept")
	wantIn(t, s.as(t, s.be1, "cyrus", "GETQUOTA user.lee"), "MESSAGE 1 9")

	s.empty(t, "lee", "INBOX")
	s.exec(t, s.be1, "cyr_expire", "-X", "0s", "-u", "lee")
	wantIn(t, s.restore(t, 0, "lee"), "cyr_expire")
}

func (s unexpungeSite) testConcurrent(t *testing.T) {
	var ids []string
	command := []byte("APPEND INBOX")
	for i := range 1600 {
		ids = append(ids, fmt.Sprint("old", i))
		text := mailuser.Message(ids[i], 200)
		command = fmt.Appendf(command, " {%d+}\r\n%s", len(text), text)
	}
	s.as(t, s.be1, "max", string(command))
	s.empty(t, "max", "INBOX")
	plans := []*unexpunge.Plan{s.find(t, "user.max"), s.find(t, "user.max"), s.find(t, "user.max")}

	stop, next := errors.New("interrupted"), error(nil)
	done, err := s.find(t, "user.max").Apply(t.Context(), func(mbox.Name) (err error) {
		err, next = next, stop
		return err
	})
	if !errors.Is(err, stop) || len(done) != 1 || done[0].Messages != 500 {
		t.Fatalf("the interrupted run: %+v, %v", done, err)
	}

	var runs sync.WaitGroup
	defer runs.Wait()
	for _, plan := range append(plans, s.find(t, "user.max")) {
		runs.Go(func() {
			if _, err := plan.Apply(t.Context(), mayAlwaysWrite); err != nil {
				t.Error(err)
			}
		})
	}
	for i := range 20 {
		ids = append(ids, fmt.Sprint("new", i))
		s.put(t, s.be1, "max", "INBOX", ids[len(ids)-1])
	}
	runs.Wait()
	s.wantCopies(t, s.be1, "max", "INBOX", 1, ids...)
}

func (s unexpungeSite) testOwners(t *testing.T) {
	s.put(t, s.be1, "pat", "INBOX", "private")
	s.empty(t, "pat", "INBOX")
	earlier := s.find(t, "user.pat")
	s.as(t, s.be1, "cyrus", "SETACL user.pat cyrus x", "DELETE user.pat", "CREATE user.pat")
	if done, err := earlier.Apply(t.Context(), mayAlwaysWrite); err == nil {
		t.Errorf("the earlier owner's plan was applied: %+v", done)
	}
	s.restore(t, 0, "pat")

	s.as(t, s.be1, "cyrus", "CREATE pat", "SETACL pat jane lrswite", "DELETEACL pat anyone")
	s.put(t, s.be1, "jane", "pat", "shared")
	s.put(t, s.be1, "jane", "pat", "filed")
	s.as(t, s.be1, "cyrus", "CREATE pat.Done")
	s.as(t, s.be1, "jane", "SELECT pat", "UID MOVE 2 pat.Done")
	s.empty(t, "jane", "pat")
	s.refused(t, "shared mailbox", "mailbox", "unexpunge", "pat", "--yes")
	wantIn(t, s.restore(t, 1, "pat", "--shared"), "1 message that pat.Done has", "for all readers")
	s.wantMail(t, "jane", "pat", "shared")
}

// The append carries the folder's whole state, so it must not undo what has happened since that was read.
func (s unexpungeSite) testChangedFolder(t *testing.T) {
	const name = "user.sam.Box"
	c := s.admin(t)
	s.as(t, s.be1, "sam", "CREATE INBOX.Box")
	s.put(t, s.be1, "sam", "INBOX.Box", "gone")
	s.empty(t, "sam", "INBOX.Box")
	appendAfter := func(change string) error {
		var records []cyrusadmin.Record
		f := must[cyrusadmin.Folder](t)(c.EachRecord(t.Context(), name, func(r cyrusadmin.Record) { records = append(records, r) }))
		must[map[string]bool](t)(c.Reserve(t.Context(), f.Partition, []mbox.Name{name}, []string{records[0].GUID}))
		s.as(t, s.be1, "sam", change)
		return c.Reappend(t.Context(), f, records[:1], f.ModSeq+100, time.Now())
	}

	for _, change := range []string{"SETACL INBOX.Box kim lr", `SETMETADATA INBOX.Box (/shared/comment "x")`, "APPEND INBOX.Box {8+}\r\nA: b\r\n\r\n"} {
		if err := appendAfter(change); !errors.Is(err, cyrusadmin.ErrChanged) {
			t.Errorf("after %q: %v", change, err)
		}
	}
	err := appendAfter("DELETE INBOX.Box")
	if _, gone := c.Folder(t.Context(), name); err == nil || !errors.Is(gone, cyrusadmin.ErrNoMailbox) {
		t.Errorf("appending to a deleted folder: %v; reading it: %v", err, gone)
	}
}

func (s unexpungeSite) testLaterChanges(t *testing.T) {
	s.as(t, s.be1, "una", "CREATE INBOX.Work", "CREATE INBOX.Trash")
	s.put(t, s.be1, "una", "INBOX.Work", "old")
	s.as(t, s.be1, "una", "SELECT INBOX.Work", "MOVE 1 INBOX.Trash")
	moved := time.Now()
	pairAwait(t, "Cyrus's clock has advanced", func() error { return pairCheck(time.Now().Unix() > moved.Unix()+1, moved) })
	s.empty(t, "una", "INBOX.Trash")
	wantIn(t, s.restore(t, 0, "una", "--until", moved.Format(time.RFC3339)), "1 message moved in this period")

	plan := s.find(t, "user.una", "user.una.Work")
	s.as(t, s.be1, "cyrus", "SETACL user.una cyrus lrwa", `SETMETADATA user.una (/shared/vendor/cmu/cyrus-imapd/expire "30")`)
	s.refused(t, "deletes old mail again in and below 1 folder (user.una)", "mailbox", "unexpunge", "user.una.Work")

	s.put(t, s.be1, "una", "INBOX", "new")
	known := s.statusItem(t, s.be1, "una", "INBOX", "HIGHESTMODSEQ")
	must[[]unexpunge.Total](t)(plan.Apply(t.Context(), mayAlwaysWrite))
	if got := s.statusItem(t, s.be1, "una", "INBOX.Work", "HIGHESTMODSEQ"); got <= known {
		t.Errorf("restored with the mod-sequence %d, but the account had %d", got, known)
	}
}

func (s unexpungeSite) testHiddenMail(t *testing.T) {
	s.as(t, s.be1, "val", "CREATE INBOX.Trash", "CREATE INBOX.Old")
	s.put(t, s.be1, "val", "INBOX", "flagged")
	s.as(t, s.be1, "val", "SELECT INBOX", `STORE 1 +FLAGS (\Deleted)`)
	wantIn(t, s.restore(t, 0, "val"), `1 message flagged \Deleted but not expunged, in 1 folder (user.val)`)

	s.as(t, s.be1, "val", "SELECT INBOX", "COPY 1 INBOX.Trash", "EXPUNGE")
	s.restore(t, 1, "val")
	s.restore(t, 0, "val")
	s.wantMail(t, "val", "INBOX", "flagged")

	s.put(t, s.be1, "val", "INBOX.Old", "filed")
	s.as(t, s.be1, "val", "RENAME INBOX.Old INBOX.Trash.Old", "DELETE INBOX.Trash.Old")
	wantIn(t, s.restore(t, 0, "val", "--until", "2099"), "murderctl mailbox undelete user.val.Trash.Old")
	if notes := s.restore(t, 0, "val", "--only") + s.restore(t, 0, "val", "--until", "1h"); strings.Contains(notes, "undelete") {
		t.Errorf("a folder outside the selection is named: %s", notes)
	}
}

func (s unexpungeSite) testUploadedAgain(t *testing.T) {
	upload := func(folder, text string) string { return fmt.Sprintf("APPEND %s {%d+}\r\n%s", folder, len(text), text) }
	moved := mailuser.Message("moved", 500)
	s.as(t, s.be1, "wes", "CREATE INBOX.Archive", upload("INBOX", moved), upload("INBOX", mailuser.Message("deleted", 900)),
		upload("INBOX.Archive", "X-TUID: Ab3dEf6hIj9l\r\n"+moved))
	s.empty(t, "wes", "INBOX")

	s.refused(t, "may get 1 message twice", "mailbox", "unexpunge", "wes")
}

func (s unexpungeSite) testMove(t *testing.T) {
	s.put(t, s.be1, "tom", "INBOX", "before")
	s.empty(t, "tom", "INBOX")
	s.finishMove(t, s.startMove(t, "tom"))
	s.restore(t, 1, "tom")
	s.wantCopies(t, s.be2, "tom", "INBOX", 1, "before")

	s.ctl(t, "move", "user", "tom", "--to", s.be1.Server, "--yes", "--detach", "--window", laterWindow())
	s.refused(t, "is being moved", "mailbox", "unexpunge", "tom")
}

func TestMailboxUnexpungeInASynchronousPair(t *testing.T) {
	t.Parallel()
	pair := startModeSite(t, 1, "require", "conversations: yes", "mailbox_legacy_dirs: yes")
	s := unexpungeSite{returnSite{pair.pairSite}}
	s.requireUnexpunge(t, "kim")
	s.empty(t, "kim", "INBOX")
	s.awaitReplicated(t)

	s.restore(t, 1, "kim")
	s.wantCopies(t, s.be2, "kim", "INBOX", 1, "first")
	pair.wantProtected(t, "second")
	wantIn(t, s.exec(t, s.be1, "ctl_conversationsdb", "-v", "-A", "kim"), "is OK")

	s.empty(t, "kim", "INBOX")
	s.awaitReplicated(t)
	s.failOver(t)
	s.restore(t, 2, "kim")
	s.wantMail(t, "kim", "INBOX", "first", "second")
}

func TestMailboxUnexpungeWithoutDelayedExpunge(t *testing.T) {
	t.Parallel()
	s := unexpungeSite{startUndeleteSite(t, "expunge_mode: semidelayed")}
	s.as(t, s.be1, "cyrus", "CREATE user.jane")
	s.requireUnexpunge(t, "jane")
	s.put(t, s.be1, "jane", "INBOX", "gone")
	s.empty(t, "jane", "INBOX")

	wantIn(t, s.restore(t, 0, "jane"), "Only in a backup: 1 message", "expunge_mode: delayed")
}

func TestMailboxUnexpungeFromAnArchivePartition(t *testing.T) {
	t.Parallel()
	archive := smallDisk(t, "8m")
	s := unexpungeSite{startUndeleteSite(t, "archive_enabled: yes", "archive_maxsize: 1", "archivepartition-default: "+archive)}
	s.as(t, s.be1, "cyrus", "CREATE user.jane")
	s.requireUnexpunge(t, "jane")
	text := mailuser.Message("large", 5000)
	s.as(t, s.be1, "jane", fmt.Sprintf("APPEND INBOX {%d+}\r\n%s", len(text), text))
	s.empty(t, "jane", "INBOX")

	s.restore(t, 1, "jane")
	wantIn(t, s.exec(t, s.be1, "find", archive, "-type", "f"), "/1.", "/2.")
	s.exec(t, s.be1, "cyr_expire", "-X", "0s", "-u", "jane")
	wantIn(t, s.as(t, s.be1, "jane", "EXAMINE INBOX", "FETCH 1 BODY[]"), text)
}
