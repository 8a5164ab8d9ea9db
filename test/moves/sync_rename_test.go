//go:build cyrus

package moves

import (
	"os"
	"path/filepath"
	"regexp"
	"sync"
	"syscall"
	"testing"

	"murder/test/cyrus"
)

// sync_client skips the old name, and sends the barrier. The message follows only with the next log file.
func TestSyncWhenTheFolderIsRenamed(t *testing.T) {
	t.Parallel()
	for mailbox, recipient := range map[string]string{"user.kim.extra": "kim+extra", "notices": "+notices"} {
		t.Run(mailbox, func(t *testing.T) {
			t.Parallel()
			s := startModeSite(t, 1, "require")
			s.as(t, s.be1, "cyrus", "CREATE "+mailbox, "SETACL "+mailbox+" anyone lrpx")
			s.deliver(t, recipient, "earlier", 250)

			s.signalSyncClient(t, syscall.SIGSTOP)
			var delivery sync.WaitGroup
			defer delivery.Wait()
			delivery.Go(func() {
				reply, err := pairDeliver(s.Addr("f1", "lmtp"), recipient, "renamed")
				if err != nil || reply.Code != 451 {
					t.Errorf("a message that the replica lacks got %v, %v", reply, err)
				}
			})
			entries := "APPEND " + mailbox + "(.*UNUSER){3}"
			s.awaitSyncLog(t, "log", entries)

			noError(t, s.be2.Pause())
			s.signalSyncClient(t, syscall.SIGCONT)
			s.awaitSyncLog(t, "log-run", entries)
			s.as(t, s.be1, "cyrus", "RENAME "+mailbox+" "+mailbox+"2")

			// sync_client waits for this lock before it reads the file (sync_log.c, sync_log_reader_begin).
			next := must[*os.File](t)(os.OpenFile(s.awaitSyncLog(t, "log", "RENAME"), os.O_RDWR, 0))
			defer next.Close()
			noError(t, syscall.FcntlFlock(next.Fd(), syscall.F_SETLKW, &syscall.Flock_t{Type: syscall.F_WRLCK}))
			noError(t, s.be2.Resume())
			delivery.Wait()
			if cyrus.AtLeast(t, 3, 12) { // it finds the new name by the unique ID (sync_support.c, do_folders)
				s.wantCopies(t, s.be2, "cyrus", mailbox+"2", 1, "earlier")
			} else {
				s.wantCopies(t, s.be2, "cyrus", mailbox, 0, "renamed")
			}

			noError(t, next.Close())
			s.wantProtected(t, "later")
			s.wantCopies(t, s.be2, "cyrus", mailbox+"2", 1, "renamed")
		})
	}
}

func (s modeSite) awaitSyncLog(t *testing.T, name, pattern string) (path string) {
	t.Helper()
	path, want := filepath.Join(s.be1.Dir(), "conf", "sync", name), regexp.MustCompile("(?s)"+pattern)
	pairAwait(t, name+" has "+pattern, func() error {
		text, err := os.ReadFile(path)
		return pairCheck(err == nil && want.Match(text), string(text))
	})
	return path
}
