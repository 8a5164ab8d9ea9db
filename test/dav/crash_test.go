//go:build cyrus

package dav

import (
	"errors"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"murder/test/cyrus"
	"murder/test/kit/mailuser"
)

// Cyrus commits the DAV database before the index. The test leaves what a crash in between does: the old index, and the rest new.
func TestCrashDuringUploadKeepsTheStoredVersion(t *testing.T) {
	s := newSite(t)
	if !cyrus.AtLeast(t, 3, 6) {
		t.Skip("needs mailbox_legacy_dirs, and scripts in a mailbox")
	}
	n := s.be1
	if err := errors.Join(n.RunSyncWatch(s.cluster, "f1"), n.Configure("mailbox_legacy_dirs: yes"), n.Restart()); err != nil {
		t.Fatal(err)
	}
	s.admin(t, n, "CREATE user.nobox") // stored by name, unlike u1
	eventually(t, "sync-watch records the start", func() bool {
		_, err := os.Stat(filepath.Join(n.Dir(), "conf", "murder-running"))
		return err == nil
	})

	users, indexes := []string{"u1", "nobox"}, map[string][]byte{}
	for _, user := range users {
		c := connect(t, s.url, user)
		path := c.put("kept", "LOCATION:acknowledged")
		saveIndex(t, n, "user."+user+".#calendars.Default", indexes)
		c.want(http.StatusNoContent, "PUT", path, event("kept", "LOCATION:interrupted"), calendarType)
	}
	sieve := func(commands ...string) (string, error) {
		return mailuser.User{Name: "u2"}.Sieve(n.Addr(cyrus.SievePort), commands...)
	}
	_, first := sieve(`PUTSCRIPT "s" "keep; /* acknowledged */"`, `SETACTIVE "s"`)
	saveIndex(t, n, "user.u2.#sieve", indexes)
	if _, second := sieve(`PUTSCRIPT "s" "keep; /* interrupted */"`); first != nil || second != nil {
		t.Fatal(first, second)
	}

	n.Kill()
	for index, text := range indexes {
		if err := os.WriteFile(index, text, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if err := n.Start(); err != nil {
		t.Fatal(err)
	}

	for _, user := range users {
		c, last := connect(t, s.url, user), 0
		isReadable := func() bool {
			res := c.do("GET", calendar(user)+"kept.ics", "")
			if res.status != last {
				last = res.status
				t.Logf("GET as %s: %d", user, res.status)
			}
			return strings.Contains(res.body, "LOCATION:acknowledged")
		}
		eventually(t, "the event of "+user+" is readable", isReadable)

		c.put("next") // it gets the UID of the interrupted version
		if !isReadable() {
			t.Errorf("the next event of %s has replaced the first", user)
		}
	}
	eventually(t, "the script is readable and active", func() bool {
		text, err := sieve(`GETSCRIPT "s"`, "LISTSCRIPTS")
		return err == nil && strings.Contains(text, "acknowledged") && strings.Contains(text, "ACTIVE")
	})
}

// saveIndex adds a mailbox's index to files, by its path.
func saveIndex(t *testing.T, n *cyrus.Node, mailbox string, files map[string][]byte) {
	t.Helper()
	dir, err := n.Exec("mbpath", "-m", mailbox)
	if err != nil {
		t.Fatal(err)
	}

	path := filepath.Join(strings.TrimSpace(dir), "cyrus.index")
	if files[path], err = os.ReadFile(path); err != nil {
		t.Fatal(err)
	}
}
