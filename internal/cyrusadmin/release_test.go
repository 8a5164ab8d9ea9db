package cyrusadmin

import (
	"errors"
	"strings"
	"testing"
)

func TestOldReleases(t *testing.T) {
	const cyrus2, cyrus3 = "NO_ATOMIC_RENAME", "NO_ATOMIC_RENAME X-REPLICATION"
	for name, tc := range map[string]struct {
		greeting, caps, id string
		release, admin     error
	}{
		"2.4":               {"be Cyrus IMAP Murder v2.4.17-Fedora-RPM-2.4.17-15.el7", cyrus2, "", ErrTooOld, ErrTooOld},
		"2.5":               {"be Cyrus IMAP Murder 2.5.17", cyrus2, "", ErrTooOld, ErrTooOld},
		"3.0":               {"be Cyrus IMAP 3.0.7-24.el8", cyrus3, "", ErrTooOld, ErrNotAdmin},
		"3.0, hidden":       {"", cyrus3, "NIL", ErrTooOld, ErrNotAdmin},
		"3.2, hidden":       {"", cyrus3 + " OBJECTID", "", nil, ErrNotAdmin},
		"3.10, no OBJECTID": {"", cyrus3, `("version" "3.10.2")`, nil, ErrNotAdmin},
		"not Cyrus":         {"", "", "", nil, ErrNotAdmin},
	} {
		t.Run(name, func(t *testing.T) {
			script := []string{syncGet, "TAG BAD Unrecognized command\r\n"}
			if tc.id != "" {
				script = append(script, "TAG ID NIL\r\n", "* ID "+tc.id+"\r\nTAG OK done\r\n")
			}
			c := client(t, script...)
			c.conn.Greeting = tc.greeting + " server ready"
			for _, capability := range strings.Fields(tc.caps) {
				c.conn.Caps[capability] = c.conn.Caps["LITERAL+"]
			}

			if err := c.CheckAdmin(t.Context()); !errors.Is(err, tc.admin) {
				t.Errorf("CheckAdmin: %v, want %v", err, tc.admin)
			}
			if err := c.CheckRelease(t.Context()); !errors.Is(err, tc.release) {
				t.Errorf("CheckRelease: %v, want %v", err, tc.release)
			}
		})
	}
}
