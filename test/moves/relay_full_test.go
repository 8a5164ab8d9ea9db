//go:build cyrus

package moves

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"murder/test/cyrus"
	"murder/test/kit/harness"
	"murder/test/kit/lmtpline"
	"murder/test/kit/mailuser"
	"murder/test/kit/safety"
)

// fullSite has the replica's partitions on a disk of their own.
type fullSite struct {
	*relaySite
	disk  string
	users []string
	sent  int
}

func (s *fullSite) resize(t *testing.T, size string) {
	t.Helper()
	noError(t, exec.Command("mount", "-o", "remount,size="+size, s.disk).Run())
}

// fill leaves that many bytes free.
func (s *fullSite) fill(t *testing.T, free int64) {
	t.Helper()
	s.resize(t, "32m")
	path := filepath.Join(s.disk, "filler")
	if err := os.WriteFile(path, make([]byte, 32<<20), 0o600); !errors.Is(err, syscall.ENOSPC) {
		t.Fatalf("filling the disk: %v", err)
	}
	noError(t, os.Truncate(path, must[os.FileInfo](t)(os.Stat(path)).Size()-free))
}

// send delivers 1 MB to all users.
func (s *fullSite) send(t *testing.T) {
	t.Helper()
	noError(t, s.post(s.nextMessage(), s.users...))
}

func (s *fullSite) nextMessage() string {
	s.sent++
	return mailuser.Message(fmt.Sprint("large", s.sent), 0) + strings.Repeat("Confidential words\r\n", 50_000)
}

func (s *fullSite) testOutage(t *testing.T, free int64) {
	const messages = 3
	logged := len(s.be2.Log())
	s.fill(t, free)
	s.signalSyncClient(t, syscall.SIGSTOP) // so that the messages share a command
	for range messages {
		s.send(t)
	}
	logins := s.logins(t, "ok")
	s.signalSyncClient(t, syscall.SIGCONT)
	s.wantRecovery(t, logged, logins, messages)
}

// testSyncOutage expects that reply for each recipient of a message that does not fit.
func (s *fullSite) testSyncOutage(t *testing.T, mode string, code int) {
	pair := modeSite{s.relaySite}
	s.ctl(t, "backend", "replica", "sync", s.be1.Server, mode)
	pair.wantProtected(t, "before-"+mode)
	logged, logins := len(s.be2.Log()), s.logins(t, "ok")
	s.fill(t, 500_000)

	c := must[*lmtpline.Conn](t)(lmtpline.Dial(s.Addr("f1", "lmtp")))
	defer c.Close()
	replies, err := c.Deliver(s.nextMessage(), s.users...)
	noError(t, err)
	for _, reply := range replies {
		if reply.Code != code {
			t.Errorf("%v, want %d", reply, code)
		}
	}

	s.wantRecovery(t, logged, logins, 1)
	pair.wantProtected(t, "after-"+mode)
}

// wantRecovery checks the replica's log and the retries since the given counts. It then frees space for the last messages.
func (s *fullSite) wantRecovery(t *testing.T, logged int, logins float64, messages int) {
	s.wantDoctor(t, "be2.rig.test", "APPLY MESSAGE: BAD")

	log := strings.Join(s.be2.Log()[logged:], "\n")
	failures, attempts := strings.Count(log, "command=<Apply>"), int(s.logins(t, "ok")-logins)+1
	t.Logf("%d attempts, %d failed uploads, %d bytes of log", attempts, failures, len(log))
	if strings.Contains(log, "Confidential") || strings.Count(log, "received bad command") != failures {
		t.Errorf(safety.Violation+"the replica has read mail as commands:\n%.2000s", log)
	}
	if failures == 0 || failures > attempts*messages || attempts > 20 {
		t.Errorf("%d uploads have failed in %d attempts", failures, attempts)
	}

	s.resize(t, "1g")
	noError(t, os.Remove(filepath.Join(s.disk, "filler")))
	s.awaitReplicated(t)
	for _, user := range s.users {
		for i := range messages {
			s.wantSameMessage(t, user, s.sent-i)
		}
	}
	pairAwait(t, "no staged file or finding is left", func() error {
		staged, _ := filepath.Glob(filepath.Join(s.disk, "sync.", "*", "*"))
		out, _ := s.Murderctl(t.Context(), s.at, "doctor")
		return pairCheck(len(staged) == 0 && !strings.Contains(string(out), "APPLY MESSAGE"), fmt.Sprint(staged, string(out)))
	})
}

func TestFullReplicaLogsNoMail(t *testing.T) {
	t.Parallel()
	s := &fullSite{disk: smallDisk(t, "1g")}
	if !cyrus.AtLeast(t, 3, 6) {
		t.Skip("test files need Cyrus 3.6")
	}
	s.relaySite = startRelaySite(t, harness.Options{Coordinators: 1, Frontends: 1}, cyrus.Options{NoPush: true,
		Conf: map[string][]string{"be2": {"partition-default: " + s.disk, "partition-second:"}}})
	s.users = s.createReaders(t, "default", 5)
	pairAwait(t, "the relay relies on the free space", func() error {
		before := s.sum(t, relayedBytes, "c1")
		s.send(t)
		s.awaitReplicated(t)
		relayed := s.sum(t, relayedBytes, "c1") - before
		return pairCheck(relayed < 1.5e6, relayed)
	})

	t.Run("filled by another program", func(t *testing.T) { s.testOutage(t, 0) })
	t.Run("fills during the second message", func(t *testing.T) { s.testOutage(t, 1_500_000) })

	s.as(t, s.be1, "cyrus", "CREATE user.kim")
	t.Run("prefer", func(t *testing.T) { s.testSyncOutage(t, "prefer", 250) })
	t.Run("require", func(t *testing.T) { s.testSyncOutage(t, "require", 451) })
}
