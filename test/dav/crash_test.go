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
)

// Cyrus commits the DAV database before the index. The test leaves what a crash in between does: the old index, and the rest new.
func TestEventSurvivesCrashDuringPUT(t *testing.T) {
	s := newSite(t)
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
		path, index := c.put("kept", "LOCATION:acknowledged"), calendarIndex(t, n, user)
		text, err := os.ReadFile(index)
		if err != nil {
			t.Fatal(err)
		}
		indexes[index] = text
		c.want(http.StatusNoContent, "PUT", path, event("kept", "LOCATION:interrupted"), calendarType)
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
}

func calendarIndex(t *testing.T, n *cyrus.Node, user string) string {
	t.Helper()
	dir, err := n.Exec("mbpath", "-m", "user."+user+".#calendars.Default")
	if err != nil {
		t.Fatal(err)
	}
	return filepath.Join(strings.TrimSpace(dir), "cyrus.index")
}
