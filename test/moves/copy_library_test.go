//go:build cyrus

package moves

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"murder/internal/cyrusadmin"
	"murder/internal/cyrussync"
	"murder/internal/mbox"
	"murder/test/cyrus"
	"murder/test/kit/mailuser"
)

// TestCopier drives internal/cyrussync without a plan, to reach states that a running move only passes through.
func TestCopier(t *testing.T) {
	t.Parallel()
	small := smallDisk(t, "512k")
	s := startCopySite(t, false)
	t.Run("there, wiped and back", s.testRoundTrip)
	t.Run("changes between rounds", s.testChanges)
	t.Run("interrupted", s.testInterrupted)
	t.Run("foreign writes", s.testForeignWrites)
	t.Run("mail delivered to the copy", s.testMailInCopy)
	t.Run("folder created in the copy", s.testFolderInCopy)
	t.Run("commands in a message", func(t *testing.T) { s.testCommandsInMessage(t, small) })
	t.Run("shared mailbox", s.testSharedCrashes)
	t.Run("rescue", s.testRescue)
	t.Run("scripts from before 3.6", s.testOldScripts)
	t.Run("replacing a folder with new mail", s.testReplacingKeepsNewMail)
	t.Run("duplicate before the switch", s.testDuplicateBeforeSwitch)
	t.Run("duplicate unique ID", s.testDuplicateID)
	t.Run("with an index", s.testIndexedMove)
	t.Run("refusals with an index", s.testIndexedRefusals)
	t.Run("newer than the index", s.testNewerThanIndex)
	t.Run("duplicate after a listing", s.testDuplicateAfterListing)
	s.wantNoCrash(t)
}

func (s *copySite) testDuplicateID(t *testing.T) {
	roots := []mbox.Name{s.small(t, "dup1"), s.small(t, "dup2")}
	for _, root := range roots {
		s.run(t, s.be1, "cyrus", fmt.Sprintf("CREATE %s.twin (MAILBOXID %s)", root, strings.Repeat("d", 24)))
	}
	for _, root := range roots {
		if err := s.open(t, s.be1, s.be2).Prepare(t.Context(), root); !errors.Is(err, duplicateIDError(t)) {
			t.Errorf("Prepare of %s: %v", root, err)
		}
	}
}

// duplicateIDError is what Prepare returns for a duplicate unique ID. Before Cyrus 3.6, the name decides where the files are.
func duplicateIDError(t *testing.T) error {
	if !cyrus.AtLeast(t, 3, 6) {
		return nil
	}
	return cyrussync.ErrSharedFiles
}

// files returns the message files on a backend that contain text.
func (s *copySite) files(t *testing.T, n *cyrus.Node, text string) (paths []string) {
	t.Helper()
	noError(t, filepath.WalkDir(filepath.Join(s.dir, n.Name, "spool"), func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() || strings.HasPrefix(d.Name(), "cyrus.") {
			return err
		}
		data, err := os.ReadFile(path)
		if strings.Contains(string(data), text) {
			paths = append(paths, path)
		}
		return err
	}))
	return paths
}

// small creates a user on be1 with five messages in INBOX and in each of the folders.
func (s *copySite) small(t *testing.T, name string, folders ...string) mbox.Name {
	t.Helper()
	s.run(t, s.be1, "cyrus", "CREATE user."+name)
	s.fill(t, s.be1, name, "INBOX", name+".inbox", 5)
	for _, folder := range folders {
		s.run(t, s.be1, name, "CREATE INBOX."+folder)
		s.fill(t, s.be1, name, "INBOX."+folder, name+"."+folder, 5)
	}
	return mbox.Name("user." + name)
}

func (s *copySite) testRoundTrip(t *testing.T) {
	ctx := t.Context()
	u, root := s.create(t, "ann", mailuser.Small)
	// What the user has seen in shared mailboxes on either backend is stored with the user there.
	for _, n := range []*cyrus.Node{s.be1, s.be2} {
		s.run(t, n, "cyrus", "CREATE on-"+n.Name, "SETACL on-"+n.Name+" anyone lrswi")
		s.fill(t, n, "bob", "on-"+n.Name, n.Name, 3)
		s.run(t, n, "ann", "SELECT on-"+n.Name, `STORE 1 +FLAGS (\Seen)`, "CLOSE")
	}
	wantSeen := func(when string) {
		t.Helper()
		for _, n := range []*cyrus.Node{s.be1, s.be2} {
			if got, err := u.Seen(n.Addr(cyrus.IMAPPort), "ann", "on-"+n.Name); got != "* SEARCH 1" {
				t.Errorf("%s, seen on %s: %q, %v", when, n.Name, got, err)
			}
		}
	}
	before := s.picture(t, u, s.be1)
	p := s.open(t, s.be1, s.be2)
	if v, err := p.Source.Version(ctx); err != nil || v[0] < 3 {
		t.Errorf("version %v, %v", v, err)
	}
	noError(t, p.Prepare(ctx, root))
	copyAll(t, p, root)
	wantSeen("after the copy")
	noError(t, p.RemoveCopy(ctx, root, cyrussync.Ours))
	if left := s.files(t, s.be2, "Subject: ann."); len(left) > 0 {
		t.Errorf("the removed copy has left %q", left)
	}
	wantSeen("after removing the copy")

	noError(t, p.Prepare(ctx, root))
	round := copyAll(t, p, root)
	if files := len(s.files(t, s.be1, "Subject: ann.")); round.Messages < files {
		t.Errorf("sent %d of %d files", round.Messages, files)
	}
	snapshot, err := p.Snapshot(ctx, root, nil)
	noError(t, err)
	summary, err := switchUser(ctx, p, root)
	noError(t, err)
	s.wantPicture(t, u, s.be2, before)
	// Lost annotations are restored from a snapshot, and reported by a worker that has only its summary.
	s.run(t, s.be2, "ann", "SETMETADATA INBOX.Sent (/private/specialuse NIL)")
	for _, from := range []cyrussync.Snapshot{{Summary: summary}, snapshot} {
		if differences, err := p.Finish(ctx, root, from, nil); (len(differences) == 0) != (from.Detail != nil) || err != nil {
			t.Errorf("Finish without an annotation: %q, %v", differences, err)
		}
	}
	if uses := s.run(t, s.be2, "ann", "GETMETADATA INBOX.Sent /private/specialuse"); !strings.Contains(uses, `\Sent`) {
		t.Errorf("the special use was not restored: %s", uses)
	}
	before = s.picture(t, u, s.be2)
	wantSeen("after the move")
	if _, err := p.Copy(ctx, root, nil); !errors.Is(err, cyrussync.ErrNotAtSource) {
		t.Errorf("a late round: %v", err)
	}
	if err := p.RemoveCopy(ctx, root, cyrussync.Forced); !errors.Is(err, cyrussync.ErrNotAtSource) {
		t.Errorf("a late abort: %v", err)
	}
	// A worker that has only the summary notices a loss too, and restores the active script.
	s.run(t, s.be2, "cyrus", "SYNCAPPLY UNACTIVATE_SIEVE %(USERID ann)")
	more := summary
	more.UIDs += 100
	if differences, err := p.Finish(ctx, root, cyrussync.Snapshot{Summary: more}, nil); len(differences) != 1 || err != nil {
		t.Errorf("Finish with missing messages: %q, %v", differences, err)
	}
	s.wantPicture(t, u, s.be2, before)

	s.run(t, s.be2, "ann", "RENAME INBOX.f0 INBOX.renamed", "DELETE INBOX.f1")
	before = s.picture(t, u, s.be2)
	if err := p.Wipe(ctx, root, cyrussync.Leftovers{Summary: cyrussync.Summary{UniqueID: "another", Partitions: summary.Partitions}}); err == nil {
		t.Error("wiped although the holder has another inbox")
	}
	setBack := cyrussync.Leftovers{Summary: summary, Noted: true} // the holder lacks the note
	if err := p.Wipe(ctx, root, setBack); !errors.Is(err, cyrussync.ErrUnmatched) {
		t.Errorf("wiping although the holder was set back: %v", err)
	}
	t.Logf("XFER has left %d files", len(s.files(t, s.be1, "Subject: ann.")))
	guarded := 0
	p.Guard = func(context.Context, mbox.Name, mbox.Server) error {
		if guarded++; guarded == 3 {
			return context.Canceled
		}
		return nil
	}
	if err := p.Wipe(ctx, root, cyrussync.Leftovers{Summary: summary}); !errors.Is(err, context.Canceled) {
		t.Fatalf("interrupted wipe: %v", err)
	}
	noError(t, p.Wipe(ctx, root, cyrussync.Leftovers{Summary: summary}))
	if left := slices.Concat(s.files(t, s.be1, "Subject: ann."), s.files(t, s.be1, "in use")); len(left) > 0 {
		t.Errorf("the wipe has left %q", left)
	}
	wantSeen("after the wipe")

	back := s.open(t, s.be2, s.be1)
	noError(t, back.Prepare(ctx, root))
	copyAll(t, back, root)
	if err := p.Wipe(ctx, root, cyrussync.Leftovers{Summary: summary}); err == nil {
		t.Error("wiped the copy of a move back")
	}
	_, err = switchUser(ctx, back, root)
	noError(t, err)
	s.wantPicture(t, u, s.be1, before)
	wantSeen("after the move back")
}

func (s *copySite) testChanges(t *testing.T) {
	root := s.small(t, "bea", "a", "b", "c", "d", "e")
	s.run(t, s.be1, "bea", "SELECT INBOX", "COPY 1:* INBOX.e")
	p := s.open(t, s.be1, s.be2)
	noError(t, p.Prepare(t.Context(), root))
	if round := copyAll(t, p, root); round.Messages != 30 {
		t.Errorf("sent %d messages, want each of 30 once", round.Messages)
	}
	for _, step := range []struct {
		commands []string
		resent   int
	}{
		{[]string{"RENAME INBOX.a INBOX.x.y"}, 0},
		{[]string{"RENAME INBOX.b INBOX.t", "RENAME INBOX.c INBOX.b", "RENAME INBOX.t INBOX.c"}, 5},
		{[]string{"DELETE INBOX.d", "CREATE INBOX.d"}, 0},
		{[]string{"SELECT INBOX", `STORE 1 FLAGS (\Draft new)`, `STORE 2 +FLAGS (\Deleted)`, "CLOSE", "SETACL INBOX bob lr"}, 0},
	} {
		s.run(t, s.be1, "bea", step.commands...)
		if round := copyAll(t, p, root); round.Messages != step.resent {
			t.Errorf("after %q: sent %d messages, want %d", step.commands, round.Messages, step.resent)
		}
	}
	// The source forgets an expunged message and a deleted folder before the next round.
	s.run(t, s.be1, "bea", "SELECT INBOX", `STORE 3 +FLAGS (\Deleted)`, "CLOSE")
	for _, args := range [][]string{{"-X", "0s", "-u", "bea"}, {"-D", "0s", "-p", "DELETED.user.bea"}} {
		_, err := s.be1.Exec("cyr_expire", args...)
		noError(t, err)
	}
	copyAll(t, p, root)

	// A source that died while it dropped its folders gets them back.
	s.run(t, s.be1, "cyrus", "SYNCAPPLY LOCAL_UNMAILBOX user.bea.c")
	noError(t, p.CopyBack(t.Context(), root, []mbox.Name{"user.bea.b", "user.bea.c"}))
	if round := copyAll(t, p, root); round.Equal != round.Folders || !strings.Contains(s.run(t, s.be1, "bea", "EXAMINE INBOX.c"), "* 5 EXISTS") {
		t.Errorf("after CopyBack: %+v", round)
	}
}

// A copy continues after its last complete batch, and XFER completes one that is unfinished.
func (s *copySite) testInterrupted(t *testing.T) {
	root := s.small(t, "cay")
	s.fill(t, s.be1, "cay", "INBOX", "cay.more", 1100)
	s.run(t, s.be1, "cay", "SELECT INBOX", `STORE 1 +FLAGS (late)`, "CLOSE")
	p := s.open(t, s.be1, s.be2)
	p.Partition = "absent"
	if _, err := p.Copy(t.Context(), root, nil); !errors.Is(err, cyrussync.ErrRefused) {
		t.Errorf("copy to an unknown partition: %v", err)
	}
	p = s.open(t, s.be1, s.be2)
	sent := 0
	p.Partition, p.Progress = "second", func(messages int, _ int64) { sent += messages }
	p.Throttle = func(context.Context, int) error {
		if sent == 1050 {
			return context.Canceled
		}
		return nil
	}
	if _, err := p.Copy(t.Context(), root, nil); !errors.Is(err, context.Canceled) {
		t.Fatalf("interrupted copy: %v", err)
	}
	p = s.open(t, s.be1, s.be2)
	p.Partition = "second"
	// A message without a file must not reach the target, where Cyrus would abort.
	file := s.files(t, s.be1, "Subject: cay.more.1090\r")[0]
	noError(t, os.Rename(file, file+"away"))
	if round, err := p.Copy(t.Context(), root, nil); err != nil || round.Messages != 1105-1024-1 || !slices.Equal(round.Unfinished, []mbox.Name{root}) {
		t.Errorf("round with a missing file: %+v, %v", round, err)
	}
	noError(t, os.Rename(file+"away", file))
	before, err := s.user("cay").Mailbox(s.be1.Addr(cyrus.IMAPPort), "INBOX", false)
	noError(t, err)
	_, err = switchUser(t.Context(), p, root)
	noError(t, err)
	after, err := s.user("cay").Mailbox(s.be2.Addr(cyrus.IMAPPort), "INBOX", false)
	noError(t, err)
	if list := mailuser.Differences(before, after, false); len(list) > 0 {
		t.Errorf("%d differences, such as %s", len(list), list[0])
	}
}

func (s *copySite) testForeignWrites(t *testing.T) {
	ctx, root := t.Context(), s.small(t, "dan")
	p := s.open(t, s.be1, s.be2)
	for name, write := range map[string]func(){
		"append":  func() { s.fill(t, s.be2, "dan", "INBOX", "foreign", 1) },
		"flag":    func() { s.run(t, s.be2, "dan", "SELECT INBOX", "STORE 1 +FLAGS (foreign)") },
		"expunge": func() { s.run(t, s.be2, "dan", "SELECT INBOX", `STORE 1 +FLAGS (\Deleted)`, "CLOSE") },
		"the same UID on both": func() {
			s.fill(t, s.be2, "dan", "INBOX", "foreign", 1)
			s.fill(t, s.be1, "dan", "INBOX", "own", 2)
		},
	} {
		noError(t, p.Prepare(ctx, root))
		copyAll(t, p, root)
		if err := p.Prepare(ctx, root); !errors.Is(err, cyrussync.ErrForeignCopy) {
			t.Errorf("Prepare with a copy: %v", err)
		}
		write()
		if _, err := p.Copy(ctx, root, nil); !errors.Is(err, cyrussync.ErrCopyChanged) {
			t.Errorf("%s: %v", name, err)
		}
		noError(t, p.RemoveCopy(ctx, root, cyrussync.Forced))
	}
	noError(t, p.Target.Apply(ctx, cyrusadmin.EmptyFolder(root, "another-dan", "default", "dan\tlrs\t"), nil))
	_, err := p.Copy(ctx, root, nil)
	if !errors.Is(err, cyrussync.ErrForeignCopy) || !errors.Is(p.RemoveCopy(ctx, root, cyrussync.Ours), cyrussync.ErrForeignCopy) {
		t.Errorf("another user of the same name: %v", err)
	}
	noError(t, p.RemoveCopy(ctx, root, cyrussync.Forced))
	noError(t, p.Prepare(ctx, root))
}

// The move of a shared mailbox is interrupted while it copies, before and after its commit, and then repeated.
func (s *copySite) testSharedCrashes(t *testing.T) {
	// Its name is that of a partition, and it has a child that stays.
	const name = "second"
	ctx, u := t.Context(), s.user("eve")
	s.run(t, s.be1, "cyrus", "CREATE second", "CREATE second.child", "SETACL second eve lrswipa", "SETQUOTA second (STORAGE 900)")
	s.fill(t, s.be1, "eve", name, "shared", 10)
	p := s.open(t, s.be1, s.be2)
	noError(t, p.Prepare(ctx, name))
	copyAll(t, p, name)
	s.fill(t, s.be1, "eve", name, "shared.late", 2)
	before, err := u.Mailbox(s.be1.Addr(cyrus.IMAPPort), name, false)
	noError(t, err)
	quota := s.run(t, s.be1, "cyrus", "GETQUOTAROOT second")
	wantWhole := func(n *cyrus.Node) {
		t.Helper()
		after, err := u.Mailbox(n.Addr(cyrus.IMAPPort), name, false)
		noError(t, err)
		if list, q := mailuser.Differences(before, after, false), s.run(t, n, "cyrus", "GETQUOTAROOT second"); len(list) > 0 || q != quota {
			t.Errorf("on %s: %q; quota %q, was %q", n.Name, list, q, quota)
		}
	}
	committed, crash := false, errors.New("crash")
	move := func(commit bool) error {
		return s.open(t, s.be1, s.be2).MoveShared(ctx, name, cyrussync.Switch{
			Done:   func(context.Context) (bool, error) { return committed, nil },
			Commit: func(context.Context, cyrusadmin.Folder) error { committed = commit; return crash }})
	}
	if err := move(false); !errors.Is(err, crash) {
		t.Fatal(err)
	}
	noError(t, cyrussync.Thaw(ctx, p.Source, name))
	wantWhole(s.be1)

	// A message arrives after the last round and before the rename.
	s.fill(t, s.be1, "eve", name, "shared.last", 1)
	before, err = u.Mailbox(s.be1.Addr(cyrus.IMAPPort), name, false)
	noError(t, err)
	quota = s.run(t, s.be1, "cyrus", "GETQUOTAROOT second")
	s.run(t, s.be1, "cyrus", fmt.Sprintf("SYNCAPPLY LOCAL_RENAME %%(OLDMBOXNAME second NEWMBOXNAME %s PARTITION default)", cyrussync.FrozenName(name)))
	for _, commit := range []bool{false, true} {
		if err := move(commit); !errors.Is(err, crash) {
			t.Fatal(err)
		}
	}
	for range 2 {
		noError(t, move(true))
		noError(t, p.RemoveOriginal(ctx, name))
	}
	wantWhole(s.be2)
	if left := s.files(t, s.be1, "Subject: shared."); len(left) > 0 {
		t.Errorf("the source keeps %q", left)
	}
	s.run(t, s.be1, "cyrus", "STATUS second.child (MESSAGES)")
}

// be2 is a replica that has taken over. be1 returns with mail that was never replicated.
func (s *copySite) testRescue(t *testing.T) {
	ctx, root := t.Context(), s.small(t, "fay", "a", "b")
	p := s.open(t, s.be1, s.be2)
	copyAll(t, p, root)
	s.run(t, s.be1, "cyrus", "LOCALCREATE user.fay.new") // the map does not place it on be1
	s.run(t, s.be1, "fay", "CREATE INBOX.gone")
	for _, folder := range []string{"INBOX", "INBOX.a", "INBOX.b", "INBOX.new", "INBOX.gone"} {
		s.fill(t, s.be1, "fay", folder, "late."+folder, 2)
	}
	s.run(t, s.be1, "fay", "DELETE INBOX.b", "DELETE INBOX.gone") // nothing shows that the second is not a renamed user's
	s.fill(t, s.be2, "fay", "INBOX", "after", 1)
	s.run(t, s.be2, "fay", "SELECT INBOX", `STORE 1 +FLAGS (\Deleted)`, "CLOSE")
	_, err := s.be2.Exec("cyr_expire", "-X", "0s", "-u", "fay")
	noError(t, err)
	s.run(t, s.be2, "cyrus", "SYNCAPPLY LOCAL_RENAME %(OLDMBOXNAME user.fay.a NEWMBOXNAME user.fay.z PARTITION default)")
	for i, want := range []int{6, 6, 0} {
		if got, err := p.Rescue(ctx, cyrussync.Failover{}, root, i == 0); got.Messages != want || got.Skipped != 0 || got.Foreign != 2 || err != nil {
			t.Fatalf("run %d: %+v, %v; want %d messages", i, got, err, want)
		}
	}
	for folder, want := range map[string]int{"INBOX": 7, "INBOX.z": 7, "INBOX.new": 2} {
		got := s.run(t, s.be2, "fay", "EXAMINE "+folder, "FETCH * (FLAGS INTERNALDATE)")
		if !strings.Contains(got, fmt.Sprintf("* %d EXISTS", want)) || !strings.Contains(got, `\Seen) INTERNALDATE " 2-Jan-2025`) {
			t.Errorf("%s should have %d messages, the last with its flag and date:\n%s", folder, want, got)
		}
	}
	if got := s.run(t, s.be2, "fay", "EXAMINE INBOX.b"); !strings.Contains(got, "* 5 EXISTS") {
		t.Errorf("messages have come back from the folder that the user has deleted:\n%s", got)
	}
}

// A user whose scripts are still plain files keeps them, and which of them is active.
func (s *copySite) testOldScripts(t *testing.T) {
	ctx, root := t.Context(), s.small(t, "gus")
	dir, err := s.be1.Exec("mbpath", "-S", "-u", "gus")
	noError(t, err)
	_, err = s.be1.Exec("sh", "-c", `mkdir -p "$0" && cd "$0" && printf 'keep;\r\n' >old.script && touch old.bc && ln -s old.bc defaultbc`, strings.TrimSpace(dir))
	noError(t, err)
	p := s.open(t, s.be1, s.be2)
	noError(t, p.Prepare(ctx, root))
	copyAll(t, p, root)
	summary, err := switchUser(ctx, p, root)
	noError(t, err)
	if got, err := p.Target.Meta(ctx, root); summary.ActiveScript != "old" || got.ActiveScript != "old" {
		t.Errorf("the source had %q active; the target has %+v, %v", summary.ActiveScript, got, err)
	}
}
