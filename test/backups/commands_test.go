//go:build cyrus

package backups

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"murder/cluster/admin"
	"murder/test/kit/wait"
)

func TestInitRunAndList(t *testing.T) {
	t.Parallel()
	s := startSite(t, siteOptions{Uninitialized: true})
	s.create(t, s.be1, "u1")
	s.create(t, s.be2, "u2")

	wantText(t, s.fails(t, "backup", "mail", "run"), "murderctl backup mail init")
	if left := must[[]os.DirEntry](t)(os.ReadDir(s.repository)); len(left) > 0 {
		t.Fatalf("a run has created %v", left)
	}

	wantText(t, s.show(t, "backup", "mail", "init"), "generated the key", "Copy "+s.keyFile)
	if mode := must[os.FileInfo](t)(os.Stat(s.keyFile)).Mode(); mode != 0o640 {
		t.Errorf("the key has the mode %v", mode)
	}
	wantText(t, s.ctl(t, "backup", "mail", "init", "-o", "json"), `"changed": false`)
	s.AwaitOutput(t, "c1", "events", "was not initialized (nothing changed)")
	if log := s.ctl(t, "events"); strings.Count(log, "was initialized") != 1 {
		t.Errorf("the audit log must have one initialization:\n%s", log)
	}
	wantText(t, s.ctl(t, "user", "status", "u1"), "Last backup: none.")
	s.awaitAlarms(t)

	wantText(t, s.show(t, "backup", "mail", "run", "u1"), "c1: 1 account,")
	wantText(t, s.show(t, "backup", "mail", "run", "--backend", "be2"), "c1: 1 account,")
	if run := s.backUp(t); run.Accounts != 2 || run.Listed != 0 || run.Fetched != 0 {
		t.Errorf("the run after both accounts were saved: %+v", run)
	}
	wantText(t, s.show(t, "backup", "mail", "list"), "ACCOUNTS")
	wantText(t, s.show(t, "backup", "mail", "list", "u2"), "user.u2", s.be2.Server)
	wantText(t, s.show(t, "user", "status", "u1"), " s ago, by c1.")
	s.AwaitOutput(t, "f1", "status", "c1: 2 accounts, up to ")
	wantText(t, s.fails(t, "backup", "mail", "run", "nobody"), "no user or shared mailbox")
	wantText(t, s.fails(t, "backup", "mail", "verify", "nobody"), "no such backup")

	// A new key would be useless, and could be mistaken for the right one.
	moved := filepath.Join(t.TempDir(), "key")
	noError(t, os.Rename(s.keyFile, moved))
	wantText(t, s.fails(t, "backup", "mail", "init"), "its key is missing")
	if _, err := os.Stat(s.keyFile); err == nil {
		t.Error("init has generated a key for an existing repository")
	}

	noError(t, s.Stop("c1"))
	s.keyFile = moved
	wantText(t, s.ctl(t, append([]string{"backup", "mail", "list", "u1"}, s.direct()...)...), "user.u1")
	wantText(t, s.show(t, append([]string{"backup", "mail", "verify", "--all"}, s.direct()...)...), "verified 2 backups, found 0 faults")
}

func TestRunOutlivesItsClientAndGivesWay(t *testing.T) {
	t.Parallel()
	s := startSite(t, siteOptions{})
	s.create(t, s.be1, "u1")
	s.create(t, s.be2, "u2")
	noError(t, s.be1.Pause())

	ctx, disconnect := context.WithCancel(t.Context())
	var client sync.WaitGroup
	client.Go(func() { s.Murderctl(ctx, "c1", "backup", "mail", "run") })
	running := func() bool {
		list := must[admin.Status](t)(s.Status(t.Context(), "c1")).MailBackups()
		return strings.HasPrefix(list[0].Running, "saving")
	}
	wait.Until(t, patience, "the run has begun", running)
	disconnect()
	client.Wait()

	wantText(t, s.ctl(t, "backup", "mail", "run", "u2"), "c1: 1 account,")
	noError(t, s.be1.Resume())
	s.AwaitOutput(t, "c1", "backup mail list u1", "user.u1")
	s.ctl(t, "backup", "mail", "verify", "--all")
}

// show is ctl, and logs the output.
func (s *site) show(t *testing.T, args ...string) string {
	t.Helper()
	out := s.ctl(t, args...)
	t.Logf("%v\n%s", args, out)
	return out
}
