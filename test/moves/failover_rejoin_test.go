//go:build cyrus

package moves

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"murder/test/cyrus"
	"murder/test/kit/harness"
	"murder/test/kit/safety"
)

// Each failover follows a rejoin directly, or after a change of leader or a switchover. Its user has been idle until then.
func TestFailoverAfterARejoinReusesNoNumber(t *testing.T) {
	t.Parallel()
	requireBarriers(t)
	requireJournal(t)
	users := []string{"first", "second", "third", "fourth", "idle"}
	s := startRelaySite(t, harness.Options{Coordinators: 3, Frontends: 1}, cyrus.Options{Users: users, NoPush: true})
	site, active, standby := returnSite{s.pairSite}, s.be1, s.be2
	for _, user := range users {
		s.as(t, active, "cyrus", "CREATE user."+user, "SETQUOTA user."+user+" (STORAGE 1000)")
		site.put(t, active, user, "INBOX", "early")
	}
	s.awaitReplicated(t)
	s.ctl(t, "backend", "replica", "sync", active.Server, "prefer")
	modeSite{s}.awaitSync(t, active, "protected")

	for _, user := range users[:4] {
		switch user {
		case "third":
			s.ctl(t, "cluster", "transfer")
		case "fourth":
			s.ctl(t, "backend", "switch-over", active.Server, "--yes", "--now")
			active, standby = standby, active
		}
		modeSite{s}.awaitSync(t, active, "protected")

		for _, pid := range must[[]int](t)(active.Servers("sync_client")) {
			noError(t, syscall.Kill(pid, syscall.SIGSTOP))
		}
		site.put(t, active, user, "INBOX", "late")
		seen := s.numbers(t, active, user, "idle")
		active.Kill()
		s.ctl(t, "backend", "fail-over", active.Server, "--is-off", "--yes")
		active, standby = standby, active
		for what, n := range s.numbers(t, active, user, "idle") {
			if n <= seen[what] {
				t.Fatalf("%safter the %s failover, %s is %d, and a client has seen %d", safety.If(true), user, what, n, seen[what])
			}
		}
		wantNotLogged(t, active, "user.idle")

		s.as(t, active, "cyrus", "SETQUOTA user.first (STORAGE 2000)")
		noError(t, standby.Start())
		s.ctl(t, "backend", "return", standby.Server, "--rejoin", "--yes")
		wantIn(t, s.as(t, standby, "cyrus", "GETQUOTA user.first"), "2000")
		s.wantMail(t, user, "INBOX", "early", "late")
	}
}

// numbers returns the UIDNEXT and HIGHESTMODSEQ of some inboxes.
func (s *pairSite) numbers(t *testing.T, n *cyrus.Node, users ...string) map[string]int {
	t.Helper()
	found := map[string]int{}
	for _, user := range users {
		for _, item := range []string{"UIDNEXT", "HIGHESTMODSEQ"} {
			found[fmt.Sprint(item, " of ", user)] = s.statusItem(t, n, user, "INBOX", item)
		}
	}
	return found
}

// wantNotLogged checks that the next replica need not wait for a mailbox.
func wantNotLogged(t *testing.T, n *cyrus.Node, mailbox string) {
	t.Helper()
	for _, name := range []string{"log", "log-run"} {
		text, err := os.ReadFile(filepath.Join(n.Dir(), "conf", "sync", name))
		if err != nil && !errors.Is(err, fs.ErrNotExist) || strings.Contains(string(text), "MAILBOX "+mailbox+"\n") {
			t.Errorf("the %s of %s has %s, or cannot be read: %v\n%s", name, n.Name, mailbox, err, text)
		}
	}
}
