//go:build cyrus

package cyrus

import (
	"encoding/json"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"murder/cluster/admin"
	"murder/cluster/moves/move"
	connect "murder/internal/backend"
	"murder/internal/backendcheck"
	"murder/internal/cyrusadmin"
	"murder/internal/imapclient"
	"murder/internal/mbox"
	"murder/test/kit/imapline"
	"murder/test/kit/safety"
)

func uniqueID(t *testing.T, c *imapline.Conn, name string) string {
	t.Helper()
	ok(t, c, "SETACL %s cyrus lrswipkxtea", name)
	return regexp.MustCompile(`MAILBOXID \((\S+?)\)`).FindStringSubmatch(strings.Join(ok(t, c, "STATUS %s (MAILBOXID)", name).Lines, ""))[1]
}

// Without defaultpartition, a process that creates an inbox reseeds its unique IDs with the time.
func TestCreateRepeatsNoUniqueID(t *testing.T) {
	t.Parallel()
	const processes = 5
	m := newMurder(t, Options{Backends: 1})
	be1 := m.Node("be1")
	setOptions(t, be1, "defaultpartition:")
	restartBackend(t, be1)
	set := connect.New(connect.Config{Default: connect.Settings{TLS: connect.NoTLS, Authname: m.Admin(), Password: m.Password()}})
	var clients []*cyrusadmin.Client
	for range processes {
		conn, err := imapclient.Dialer{Backends: set}.Connect(t.Context(), mbox.Server(be1.Addr(143)), "", "")
		if err != nil {
			t.Fatal(err)
		}
		clients = append(clients, cyrusadmin.New(conn, mbox.Namespace{Dot: true}))
	}
	var names []string
	for i, c := range clients {
		names = append(names, fmt.Sprint("user.new", i))
		if err := c.Create(t.Context(), mbox.Name(names[i])); err != nil {
			t.Fatal(err)
		}
		c.Close()
	}
	var sessions []*imapline.Conn
	for range 2 * processes { // enough to occupy every process that is left
		sessions = append(sessions, signOn(t, be1, m.Admin()))
	}
	for i, c := range sessions {
		names = append(names, fmt.Sprint("user.new0.folder", i))
		ok(t, c, "CREATE %s", names[len(names)-1])
	}
	seen := map[string]string{}
	for _, name := range names {
		id := uniqueID(t, sessions[0], name)
		if other, repeated := seen[id]; repeated {
			t.Errorf(safety.Violation+"%s and %s have the same ID", name, other)
		}
		seen[id] = name
	}
}

// duplicates waits until doctor reports so many duplicate unique IDs. The leader rests for 50 times as long as its last
// look took, which is longer than patience if that has waited for a busy backend.
func (m *murder) duplicates(t *testing.T, count int) (found []admin.Finding) {
	t.Helper()
	eventuallyWithin(t, 3*time.Minute, func() error {
		out, _ := m.cluster.Murderctl(t.Context(), "c1", "doctor", "-o", "json") // it exits with 1 if there is a problem
		found = nil
		err := json.Unmarshal(out, &found)
		if found = slices.DeleteFunc(found, func(f admin.Finding) bool { return f.Kind != "duplicate-id" }); err != nil || len(found) != count {
			return fmt.Errorf("want %d duplicates: %s", count, out)
		}
		return nil
	})
	return found
}

// separate follows the procedure of docs/reference/rare-repairs.md. Each mailbox has the subfolder Sub.
func separate(t *testing.T, root *imapline.Conn, names ...string) {
	t.Helper()
	page, err := os.ReadFile("../../docs/reference/rare-repairs.md")
	if err != nil {
		t.Fatal(err)
	}
	const block = ".*?```text\n(.*?) *```"
	for half, commands := range regexp.MustCompile("(?s)Duplicate unique IDs" + block + block).FindStringSubmatch(string(page))[1:] {
		for _, name := range names {
			if half == 1 {
				ok(t, root, "RENAME %s.Sub %[1]s-new.Sub", name)
			}
			for line := range strings.Lines(commands) {
				ok(t, root, "%s", strings.ReplaceAll(strings.TrimSpace(line), "user/jane/Private", name))
			}
		}
	}
}

func TestDuplicateUniqueIDs(t *testing.T) {
	t.Parallel()
	m := newMurder(t, Options{Backends: 2, Users: []string{"u1", "u2", "u3", "u4", "u5", "u6", "u7"}})
	m.ours(t)
	be1, be2 := m.Node("be1"), m.Node("be2")
	root, far := signOn(t, be1, m.Admin()), signOn(t, be2, m.Admin())
	id := func(letter string) string { return " (MAILBOXID " + strings.Repeat(letter, 24) + ")" }
	shared := []string{"user.u1.Private", "user.u2.Private", "user.u3", "user.u4"}
	for _, name := range []string{"user.u1", "user.u2", shared[0] + id("a"), shared[1] + id("a"), shared[2] + id("b"), shared[3] + id("b"), "user.u5" + id("c")} {
		ok(t, root, "CREATE %s", name)
	}
	ok(t, far, "CREATE user.u6%s", id("c"))
	for _, name := range shared {
		ok(t, root, "CREATE %s.Sub", name)
		ok(t, root, "SETACL %s cyrus lrswipkxtea", name)
		if err := root.Append(name, "Subject: "+name+"\r\n\r\nmail\r\n"); err != nil {
			t.Fatal(err)
		}
	}
	m.round(t, be1)
	for i, f := range m.duplicates(t, 3) {
		want := []string{"user.u1.Private on be1.rig.test and user.u2.Private on be1.rig.test", "user.u3 on be1.rig.test and user.u4 on be1.rig.test",
			"user.u5 on be1.rig.test and user.u6 on be2.rig.test"}
		if !slices.ContainsFunc(want, func(s string) bool { return strings.Contains(f.Detail, s) }) || (f.Level == admin.LevelProblem) == (f.Subject == "user.u5") {
			t.Errorf("finding %d: %+v", i, f)
		}
	}

	// The last pair is newer than the search, so it is the target that refuses it.
	ok(t, root, "CREATE user.u7%s", id("d"))
	ok(t, far, "CREATE user.u6.Twin%s", id("d"))
	for user, other := range map[string]string{"u1": "user.u2.Private", "u5": "user.u6", "u7": "user.u6.Twin"} {
		_, _ = m.cluster.Murderctl(t.Context(), "c1", "move", "user", user, "--to", be2.Server, "--now", "--yes") // its state is read next
		eventually(t, func() error {
			var s move.Status
			out, _ := m.cluster.Murderctl(t.Context(), "c1", "move", "show", user, "-o", "json")
			if json.Unmarshal(out, &s) != nil || !strings.Contains(s.Error, "user."+user) || !strings.Contains(s.Error, other) {
				return fmt.Errorf("the move does not name both mailboxes: %s", out)
			}
			return nil
		})
		m.lives(t, "user."+user, be1)
	}

	separate(t, root, shared[:2]...)
	separate(t, root, shared[2:]...)
	runTool(t, be1, "cyr_expire", "-E", "0", "-D", "0", "-X", "0")
	runTool(t, be1, "quota", "-f")
	m.push(t, be1) // Cyrus 3.6 reports a renamed mailbox without its partition
	if f := m.duplicates(t, 1); f[0].Subject != "user.u5" {
		t.Errorf("after the separation: %+v", f)
	}
	for i, name := range shared {
		c, own := m.login(t, fmt.Sprint("u", i+1)), "INBOX"+name[len("user.u1"):]
		if err := c.Append(own, "Subject: later\r\n\r\nmail\r\n"); err != nil {
			t.Fatal(err)
		}
		ok(t, c, "SELECT %s.Sub", own)
		ok(t, c, "SELECT %s", own)
		got := strings.Join(ok(t, c, "FETCH 1:* BODY.PEEK[]").Lines, "")
		if !strings.Contains(got, "Subject: "+name) || strings.Count(got, "Subject: later") != 1 {
			t.Errorf(safety.Violation+"%s after the separation: %q", name, got)
		}
	}
}

// backend check tells administrators from others, crashes nothing and leaves no mailbox.
func TestBackendCheckOnRelease(t *testing.T) {
	t.Parallel()
	for _, release := range []Release{Release32, Release310, Release312} {
		t.Run(fmt.Sprint(release), func(t *testing.T) {
			t.Parallel()
			m := newMurder(t, Options{Backends: 1, LeastRights: true, Releases: map[string]Release{"": release}}, "--set", "f1/imap.autocreate=true")
			m.ours(t)
			be1 := m.Node("be1")
			b := m.checkBackend(t, "c1")
			moves := slices.IndexFunc(b.Results, func(r backendcheck.Result) bool { return r.Check == "allowusermoves" })
			if b.Privileges != backendcheck.ProxyToAdmin || moves < 0 || b.Results[moves].Status != backendcheck.OK {
				t.Errorf("backend check: %+v", b)
			}
			if names, err := signOn(t, be1, m.Admin()).List("*"); err != nil || len(names) > 0 {
				t.Errorf("after the check the backend has %q, %v", names, err)
			}
			ok(t, m.login(t, "u1"), "SELECT INBOX") // the leader creates it, because the frontend is no administrator
			if log := strings.Join(be1.Log(), "\n"); strings.Contains(log, "signal") || strings.Contains(log, "assert") || strings.Contains(log, "terminated abnormally") {
				t.Errorf("a process has crashed:\n%s", log)
			}
		})
	}
}

// From 3.6.3 and 3.8.1 on, the source activates each annotated folder in the middle of its XFER.
func TestXferByHandOnRelease(t *testing.T) {
	t.Parallel()
	for _, release := range []Release{Release310, Release312} {
		t.Run(fmt.Sprint(release), func(t *testing.T) {
			t.Parallel()
			m := newMurder(t, Options{Releases: map[string]Release{"": release}}, "--set", "reconcile.every=0s")
			m.ours(t)
			root := signOn(t, m.Node("be1"), m.Admin())
			ok(t, root, "CREATE user.u1")
			u1 := signOn(t, m.Node("be1"), "u1")
			ok(t, u1, `CREATE INBOX.Sent (USE (\Sent))`)
			u1.Close()
			ok(t, root, "XFER user.u1 %s", m.Node("be2").Server)
			m.lives(t, "user.u1.Sent", m.Node("be2"))
		})
	}
}
