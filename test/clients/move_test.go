//go:build cyrus

package clients

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"murder/test/imapcyrus"
	"murder/test/kit/imapline"
)

// NeoMutt keeps its folder across a move: a flag that it has not saved yet arrives at the new backend, in the same session.
func TestNeomuttAcrossMove(t *testing.T) {
	need(t, "neomutt", "neomutt")
	need(t, "script", "bsdutils")
	setup, err := imapline.Login(world.F2, "dave", imapcyrus.Password)
	if err != nil {
		t.Fatal(err)
	}
	defer setup.Close()
	if err := setup.Append("INBOX", message("moved")); err != nil {
		t.Fatal(err)
	}
	host, port := address()
	rc := config(t, fmt.Sprintf(`set folder=%q imap_pass=%q ssl_starttls=no ssl_force_tls=no imap_authenticators="login"
set move=no mark_old=no quit=yes wait_key=no sleep_time=0 crypt_use_gpgme=no header_cache="" message_cachedir="" beep=no
`, t.TempDir(), imapcyrus.Password))

	// NeoMutt runs a shell command between its keys, which waits until the test has moved the user.
	dir := t.TempDir()
	opened, moved, script := filepath.Join(dir, "opened"), filepath.Join(dir, "moved"), filepath.Join(dir, "wait")
	text := fmt.Sprintf("#!/bin/sh\ntouch %s\nuntil [ -e %s ]; do sleep 0.1; done\n", opened, moved)
	if err := os.WriteFile(script, []byte(text), 0o700); err != nil {
		t.Fatal(err)
	}
	done := make(chan struct{})
	defer func() { <-done }()
	exited := make(chan struct{})
	defer close(exited)
	go func() {
		defer close(done)
		if !appears(opened, exited) {
			return
		}
		if _, err := world.Cluster.Murderctl(t.Context(), "c1", "move", "user", "dave", "--to", world.Be1.Server, "--now", "--yes"); err != nil {
			t.Error(err)
		}
		if out, err := world.Cluster.Murderctl(t.Context(), "f1", "session", "list", "--user", "dave"); !strings.Contains(string(out), "INBOX (detached)") {
			t.Errorf("after the move: %s %v", out, err)
		}
		if err := os.WriteFile(moved, nil, 0o600); err != nil {
			t.Error(err)
		}
	}()
	keys := "<flag-message><shell-escape>" + script + "<enter><sync-mailbox><quit>"
	run(t, "script", "-qec", fmt.Sprintf("timeout --foreground -k 5 55 neomutt -n -F %s -f 'imap://dave@%s:%s/INBOX' -e 'push \"%s\"'", rc, host, port, keys), "/dev/null")

	if _, err := setup.OK("EXAMINE INBOX"); err != nil {
		t.Fatal(err)
	}
	if r, err := setup.OK("SEARCH FLAGGED"); err != nil || strings.Join(r.Lines, "") != "* SEARCH 1" {
		t.Errorf("flagged: %q, %v", r.Lines, err)
	}
	if metrics, err := world.Cluster.Metrics(t.Context(), "f1"); metrics[`murder_imap_resumes_total{outcome="resumed",reason="moved"}`] != 1 {
		t.Errorf("the session has not resumed (%v)", err)
	}
}

// appears waits for a file, unless stop is closed first.
func appears(file string, stop <-chan struct{}) bool {
	for {
		if _, err := os.Stat(file); err == nil {
			return true
		}
		select {
		case <-stop:
			return false
		case <-time.After(20 * time.Millisecond):
		}
	}
}
