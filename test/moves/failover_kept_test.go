//go:build cyrus

package moves

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"murder/internal/cyrustool"
	"murder/test/kit/harness"
)

var printedCommand = regexp.MustCompile(`(?m)^    (\S.*)$`)

// stepsOfReturn runs a return that must keep something, and returns the commands that it prints.
func (s returnSite) stepsOfReturn(t *testing.T, want int) (commands []string) {
	t.Helper()
	_, err := s.Murderctl(t.Context(), s.at, "backend", "return", s.be1.Server, "--discard", "--yes")
	if err == nil {
		t.Fatal("the return has kept nothing")
	}
	t.Log(err)

	for _, match := range printedCommand.FindAllStringSubmatch(err.Error(), -1) {
		commands = append(commands, match[1])
	}
	if len(commands) != want {
		t.Fatalf("got the commands %q, want %d", commands, want)
	}
	return commands
}

func TestReturnPrintsAStepForEachKeptUser(t *testing.T) {
	t.Parallel()
	s := startReturnSiteOn(t, harness.Options{Coordinators: 3, Frontends: 1}, "kim", "lee", "max", "oli")
	s.as(t, s.be1, "cyrus", "CREATE user.kim", "CREATE user.lee", "CREATE user.max", `CREATE "user.max.my work"`, "CREATE user.oli")
	s.replay(t)
	s.put(t, s.be1, "oli", "INBOX", "earlier")
	s.as(t, s.be1, "cyrus", "SETACL user.oli cyrus x", "DELETE user.oli", "CREATE user.oli")
	s.replay(t)
	s.exec(t, s.be2, "cyr_expire", "-D", "0s")
	s.put(t, s.be1, "kim", "INBOX", "late")
	s.put(t, s.be1, "lee", "INBOX", "late")
	s.put(t, s.be1, "max", `"INBOX.my work"`, "late")
	s.failOver(t)
	s.as(t, s.be2, "cyrus", "SETACL user.kim cyrus x", "DELETE user.kim", "SETACL user.lee cyrus x", "DELETE user.lee", "CREATE user.lee")
	noError(t, os.Remove(filepath.Join(s.exec(t, s.be1, "mbpath", "user.max.my work"), "cyrus.index")))

	commands := s.stepsOfReturn(t, 4)
	for _, node := range []string{"c1", "c2", "c3"} { // only one was the worker
		plan, _ := s.Murderctl(t.Context(), node, "backend", "return", s.be1.Server, "-o", "json") // it is not confirmed
		wantIn(t, string(plan), "delete-copy user.kim")
	}

	for _, command := range commands {
		if tool, ok := strings.CutPrefix(command, cyrustool.Prefix); ok {
			runShell(t, s.be1, "cyrus "+tool) // that of the node's release
			continue
		}
		args := append(strings.Fields(command)[1:], "--yes")
		s.refused(t, "mail could be lost", args...)
		s.ctl(t, append(args, "--force")...)
	}
	s.ctl(t, "backend", "return", s.be1.Server, "--discard", "--yes")
	wantIn(t, s.as(t, s.be2, "max", `STATUS "INBOX.my work" (MESSAGES)`), "MESSAGES 1")
}

func TestReturnPrintsHowToRestoreASetAsideCopy(t *testing.T) {
	t.Parallel()
	s := startReturnSite(t, "kim")
	s.as(t, s.be1, "cyrus", "CREATE user.kim", "CREATE user.kim.work")
	s.put(t, s.be1, "kim", "INBOX.work", "early")
	s.replay(t)
	s.as(t, s.be2, "cyrus", "SYNCAPPLY LOCAL_RENAME %(OLDMBOXNAME user.kim.work NEWMBOXNAME DELETED.user.kim.work.7FFFF000 PARTITION default)")
	s.failOver(t)
	noError(t, os.RemoveAll(s.exec(t, s.be1, "mbpath", "user.kim.work")))
	t.Log(s.be1.Exec("reconstruct", "user.kim.work"))

	for _, command := range s.stepsOfReturn(t, 3) {
		args := strings.Fields(command)[1:]
		if args[0] == "mailbox" {
			args = append(args, "--yes")
		}
		s.ctl(t, args...)
	}
	s.ctl(t, "backend", "return", s.be1.Server, "--discard", "--spool-lost", "--yes")
	s.AwaitEqual(t)
	s.wantMail(t, "kim", "INBOX.work", "early")
}
