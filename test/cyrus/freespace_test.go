//go:build cyrus

package cyrus

import (
	"regexp"
	"testing"

	connect "murder/internal/backend"
	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
	"murder/test/kit/imapline"
	"murder/test/kit/safety"
)

// Processes that are queried for free space in the same second would generate the same unique IDs afterwards.
func TestFreeSpaceRepeatsNoUniqueID(t *testing.T) {
	t.Parallel()
	m := newMurder(t, Options{Backends: 1})
	var clients []*cyrusadmin.Client
	for range queriedProcesses {
		clients = append(clients, dialAdmin(t, m.Rig))
	}
	for _, c := range clients {
		if s, err := c.FreeSpace(t.Context()); err != nil || s.Free <= 0 || s.Free > s.Total {
			t.Fatalf("FreeSpace: %+v, %v", s, err)
		}
		c.Close()
	}
	wantDistinctIDs(t, m.Rig)
}

// A query for all private annotations computes the free space too.
func TestServerAnnotationsRepeatNoUniqueID(t *testing.T) {
	t.Parallel()
	m := newMurder(t, Options{Backends: 1})
	ok(t, signOn(t, m.Node("be1"), m.Admin()), "CREATE user.reader")
	c := dialAdmin(t, m.Rig)
	defer c.Close()
	var sessions []*cyrusadmin.UserSession
	for range queriedProcesses {
		s, err := c.AsUser(t.Context(), "reader")
		if err != nil {
			t.Fatal(err)
		}
		sessions = append(sessions, s)
	}
	for _, s := range sessions {
		if _, err := s.ServerAnnotations(t.Context()); err != nil {
			t.Fatal(err)
		}
		s.Close()
	}
	wantDistinctIDs(t, m.Rig)
}

// dialAdmin has the default separator, as the example coordinator does, and the backend has Debian's.
func TestAdministratorUsesTheBackendsSeparator(t *testing.T) {
	t.Parallel()
	m := newMurder(t, Options{Backends: 1})
	ok(t, signOn(t, m.Node("be1"), m.Admin()), "CREATE user.kim")
	c := dialAdmin(t, m.Rig)
	defer c.Close()

	if partition, err := c.TryOpen(t.Context(), "user.kim"); partition == "" || err != nil {
		t.Errorf("got partition %q, %v", partition, err)
	}
}

const queriedProcesses = 6

func dialAdmin(t *testing.T, m *Rig) *cyrusadmin.Client {
	t.Helper()
	be1 := m.Node("be1")
	c, err := cyrusadmin.Dialer{Authname: m.Admin(), Settings: func(mbox.Server) (connect.Settings, error) {
		return connect.Settings{Host: be1.Host, TLS: connect.NoTLS, Authname: m.Admin(), Password: m.Password()}, nil
	}}.Dial(t.Context(), mbox.Server(be1.Server))
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func wantDistinctIDs(t *testing.T, m *Rig) {
	t.Helper()
	be1 := m.Node("be1")
	// Enough sessions at once to occupy every process that is left.
	var sessions []*imapline.Conn
	for range 2 * queriedProcesses {
		sessions = append(sessions, signOn(t, be1, m.Admin()))
	}
	mailboxID, seen := regexp.MustCompile(`MAILBOXID \((\S+)\)`), map[string]int{}
	for i, c := range sessions {
		ok(t, c, "CREATE shared%d", i)
		id := mailboxID.FindString(ok(t, c, "STATUS shared%d (MAILBOXID)", i).Lines[0])
		if other, repeated := seen[id]; repeated || id == "" {
			t.Errorf("%sshared%d and shared%d have the same ID %q", safety.If(id != ""), i, other, id)
		}
		seen[id] = i
	}
}
