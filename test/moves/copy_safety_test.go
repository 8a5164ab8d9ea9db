//go:build cyrus

package moves

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"murder/internal/cyrussync"
	"murder/test/cyrus"
)

// An abort must not remove a message that only the copy has, even if the source has used its UID too.
func (s *copySite) testMailInCopy(t *testing.T) {
	root := s.small(t, "ida")
	p := s.open(t, s.be1, s.be2)
	copyAll(t, p, root)
	s.fill(t, s.be2, "ida", "INBOX", "ida.stray", 1)
	for range 2 {
		if err := p.RemoveCopy(t.Context(), root, cyrussync.Ours); !errors.Is(err, cyrussync.ErrUnmatched) {
			t.Fatalf("removing a copy with new mail: %v", err)
		}
		s.fill(t, s.be1, "ida", "INBOX", "ida.new", 2)
	}
	noError(t, p.RemoveCopy(t.Context(), root, cyrussync.Forced))

	copyAll(t, p, root)
	s.fill(t, s.be1, "ida", "INBOX", "ida.newer", 1)
	s.run(t, s.be1, "ida", "SELECT INBOX", `STORE 1 +FLAGS (\Deleted)`, "EXPUNGE")
	noError(t, p.RemoveCopy(t.Context(), root, cyrussync.Ours)) // it is only outdated
}

// Neither a round nor an abort removes a folder that was created in the copy.
func (s *copySite) testFolderInCopy(t *testing.T) {
	root := s.small(t, "kim")
	p := s.open(t, s.be1, s.be2)
	copyAll(t, p, root)
	s.run(t, s.be2, "cyrus", "LOCALCREATE user.kim.stray")
	s.fill(t, s.be2, "kim", "INBOX.stray", "kim.stray", 1)
	_, err := p.Copy(t.Context(), root, nil)
	for want, err := range map[error]error{cyrussync.ErrCopyChanged: err, cyrussync.ErrUnmatched: p.RemoveCopy(t.Context(), root, cyrussync.Ours)} {
		if !errors.Is(err, want) || len(s.files(t, s.be2, "Subject: kim.stray")) != 1 {
			t.Fatalf("with a folder that only the copy has: %v", err)
		}
	}
	noError(t, p.RemoveCopy(t.Context(), root, cyrussync.Forced))

	// One that the source has deleted at once is removed from the copy.
	s.run(t, s.be1, "kim", "CREATE INBOX.old")
	s.fill(t, s.be1, "kim", "INBOX.old", "kim.old", 1)
	copyAll(t, p, root)
	s.run(t, s.be1, "cyrus", "SYNCAPPLY LOCAL_UNMAILBOX user.kim.old")
	copyAll(t, p, root)
	if left := s.files(t, s.be2, "Subject: kim.old"); len(left) > 0 {
		t.Errorf("the copy keeps %q", left)
	}
}

// A rejoin gives the old server's folder the successor's higher last UID, behind which no rescue would find a new message.
func (s *copySite) testReplacingKeepsNewMail(t *testing.T) {
	if !cyrus.AtLeast(t, 3, 6) {
		t.Skip("this Cyrus may ignore SINCE_MODSEQ")
	}
	root, c := s.small(t, "lou"), s.open(t, s.be1, s.be2).Source
	for _, delivered := range []bool{true, false} {
		old, err := c.Folder(t.Context(), root)
		noError(t, err)
		goal := old
		goal.LastUID, goal.ModSeq = old.LastUID+cyrussync.UIDGap, old.ModSeq+cyrussync.UIDGap
		want := goal.LastUID
		if delivered {
			s.fill(t, s.be1, "lou", "INBOX", "lou.late", 1)
			want = old.LastUID + 1
		}

		refusal := c.Apply(t.Context(), goal.Replacing(old), nil)
		now, err := c.Folder(t.Context(), root)
		noError(t, err)
		if now.LastUID != want || (refusal != nil) != delivered {
			t.Errorf("the last UID is %d, want %d: %v", now.LastUID, want, refusal)
		}
	}
}

// smallDisk mounts a file system of that size. Only backends that start later see the mount.
func smallDisk(t *testing.T, size string) string {
	cyrus.Require(t)
	dir, err := os.MkdirTemp("", "murder-full-") // Cyrus cannot enter the parent of t.TempDir
	noError(t, err)
	t.Cleanup(func() { os.Remove(dir) })
	if out, err := exec.Command("mount", "-t", "tmpfs", "-o", "mode=1777,size="+size, "tmpfs", dir).CombinedOutput(); err != nil {
		t.Fatalf("mounting a small disk: %v: %s", err, out)
	}
	t.Cleanup(func() { exec.Command("umount", "-l", dir).Run() })
	return dir
}

// A target whose disk fills during an upload must not run the rest of the message.
func (s *copySite) testCommandsInMessage(t *testing.T, small string) {
	root := s.small(t, "joe")
	p := s.open(t, s.be1, s.be2)
	copyAll(t, p, root)
	text := "Subject: joe.commands\r\n\r\n" + strings.Repeat("x LOCALCREATE from-a-message\r\n", 30000)
	s.run(t, s.be1, "joe", "APPEND INBOX {"+strconv.Itoa(len(text))+"+}\r\n"+text)

	staging := filepath.Join(s.dir, s.be2.Name, "spool", "sync.")
	noError(t, os.Rename(staging, staging+"old"))
	noError(t, os.Symlink(small, staging))
	_, err := s.open(t, s.be1, s.be2).Copy(t.Context(), root, nil)
	noError(t, os.Remove(staging))
	noError(t, os.Rename(staging+"old", staging))
	if !errors.Is(err, cyrussync.ErrRefused) {
		t.Errorf("copying to a full disk: %v", err)
	}
	if round := copyAll(t, p, root); round.Messages != 1 {
		t.Errorf("sent %d messages, want 1", round.Messages)
	}
	if list := s.run(t, s.be2, "cyrus", `LIST "" from-a-message`); strings.Contains(list, "from-a-message") {
		t.Errorf("the target ran a line of the message: %s", list)
	}
}
