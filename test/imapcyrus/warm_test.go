//go:build cyrus

package imapcyrus

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"murder/test/cyrus"
	"murder/test/kit/harness"
	"murder/test/kit/imapline"
	"murder/test/kit/loopback"
)

// warmWorld is two frontends before two backends. The first keeps connections for as long as it does by default, the
// second for a moment.
type warmWorld struct {
	*cyrus.Rig
	t        *testing.T
	c        *harness.Cluster
	f1, f2   string
	be1, be2 *cyrus.Node
	groups   string // a file that be1 takes for /etc/group
}

// warmUsers have their mailboxes on be1, but for the last three. Each story has its own.
var warmUsers = []string{"anna", "berta", "carla", "dora", "emma", "frida", "greta", "hanna", "ida", "jutta"}

func newWarmWorld(t *testing.T) *warmWorld {
	t.Helper()
	n, err := loopback.Claim()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { n.Release() })
	w := &warmWorld{t: t}
	dir := t.TempDir()
	w.groups = filepath.Join(dir, "group")
	ours := filepath.Join(dir, "groups")
	if err := os.WriteFile(ours, []byte("club::77:carla\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	args := []string{"--demo-backends", "0", "--admin", "cyrus:" + Password, "--proxy", "murder:" + Password,
		"--set", "f2/imap.warm_for=500ms", "--set", "imap.probe_interval=1h", "--set", "users.groups_file=" + ours,
		"--set", "namespace.altnamespace=true", "--set", "namespace.unixhierarchysep=true"}
	for i := 1; i <= 2; i++ {
		args = append(args, "--backend", fmt.Sprintf("be%d.rig.test=%s,imap=%d,lmtp=%d", i, n.Host(10+i), cyrus.IMAPPort, cyrus.LMTPPort))
	}
	for _, u := range warmUsers {
		args = append(args, "--user", u+":"+Password)
	}
	order, err := cyrus.OrderArgs("murder")
	if err != nil {
		t.Fatal(err)
	}
	w.c = harness.Start(t, harness.Options{Net: n, Coordinators: 1, Frontends: 2, Args: append(args, order...)})
	w.f1, w.f2 = w.c.Addr("f1", "imap"), w.c.Addr("f2", "imap")
	host, port, _ := net.SplitHostPort(w.c.Addr("c1", "mupdate"))
	w.Rig = cyrus.Start(t, cyrus.Options{Net: n, Unix: true, Users: warmUsers, Hosts: map[string][]string{"mupdate.rig.test": {host}}, Mupdate: "mupdate.rig.test:" + port})
	w.be1, w.be2 = w.Node("be1"), w.Node("be2")
	one, two := direct(t, w.be1, "cyrus"), direct(t, w.be2, "cyrus")
	for i, u := range warmUsers {
		admin := one
		if i >= len(warmUsers)-3 {
			admin = two
		}
		admin.ok("CREATE user/%s", u)
	}
	one.ok("CREATE club")
	if err := w.c.AwaitBackends(t.Context()); err != nil {
		t.Fatal(err)
	}
	return w
}

// visit is a whole session, with some commands in between, and returns what they were told.
func (w *warmWorld) visit(t *testing.T, addr, user string, commands ...string) (lines []string) {
	t.Helper()
	c, err := imapline.Dial(addr)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	for _, command := range slices.Concat([]string{`ID ("name" "` + user + `")`, "LOGIN " + user + " " + Password}, commands, []string{"LOGOUT"}) {
		r, err := c.Do("%s", command)
		if err != nil {
			t.Fatalf("%s: %s: %v", user, command, err)
		}
		lines = append(append(lines, r.Lines...), r.Status+" "+r.Text)
	}
	return lines
}

// Cyrus: what it logs of a login, and of an ID.
var (
	loginLine = regexp.MustCompile(`login: .* (\S+) \S+ User logged in SESSIONID=<(\S+)>`)
	identLine = regexp.MustCompile(`client id sessionid=<(\S+)>:.*"name" "(\w+)"`)
)

// seen returns how often a user has logged in at a backend, and how many sessions of his it has heard of. A session on
// somebody else's connection is an error.
func (w *warmWorld) seen(t *testing.T, n *cyrus.Node, user string) (logins, sessions int) {
	t.Helper()
	owner, log := map[string]string{}, n.Log()
	for _, line := range log {
		if m := loginLine.FindStringSubmatch(line); m != nil {
			if owner[m[2]] = m[1]; m[1] == user {
				logins++
			}
		}
	}
	for _, line := range log {
		if m := identLine.FindStringSubmatch(line); m != nil {
			if owner[m[1]] != m[2] {
				t.Errorf("a session of %s on a connection of %q: %s", m[2], owner[m[1]], line)
			}
			if m[2] == user {
				sessions++
			}
		}
	}
	return logins, sessions
}

// heard waits until a backend has logged so many sessions of a user, and no more.
func (w *warmWorld) heard(t *testing.T, n *cyrus.Node, user string, want int) {
	t.Helper()
	eventually(t, fmt.Sprintf("%s has heard of %d sessions of %s", n.Name, want, user), func() bool {
		_, sessions := w.seen(t, n, user)
		return sessions == want
	})
}

// metric reads one of a frontend, 0 if it is not there.
func (w *warmWorld) metric(t *testing.T, node, name string) int {
	t.Helper()
	all, err := w.c.Metrics(t.Context(), node)
	if err != nil {
		t.Fatal(err)
	}
	return int(all["murder_imap_warm_"+name])
}

func (w *warmWorld) dropped(t *testing.T, node, why string) int {
	t.Helper()
	return w.metric(t, node, `dropped_total{reason="`+why+`"}`)
}

// The numbers are those of the cases that this was built to.
func TestWarmSessions(t *testing.T) {
	w := newWarmWorld(t)
	for _, story := range []struct {
		name string
		tell func(w *warmWorld, t *testing.T)
	}{
		{"1: a hundred sessions, one login", (*warmWorld).hundred},
		{"2: nothing is expunged or selected", (*warmWorld).deleted},
		{"3: CONDSTORE ends with the session", (*warmWorld).condstore},
		{"4: ENABLE works each time", (*warmWorld).enabled},
		{"5: clients that are cut off", (*warmWorld).cut},
		{"6: the backend ends it", (*warmWorld).ended},
		{"7: groups", (*warmWorld).grouped},
		{"8: another password", (*warmWorld).password},
		{"9: two users in turn", (*warmWorld).turns},
		{"10: a backend without room", (*warmWorld).crowded},
		{"11: two of three, for a while", (*warmWorld).few},
		{"13: switched off", (*warmWorld).off},
	} {
		t.Run(story.name, func(t *testing.T) { story.tell(w, t) })
	}
}

func (w *warmWorld) hundred(t *testing.T) {
	// While the machine is busy with other things, a backend may be late by a second, and then there are more logins.
	for end := time.Now().Add(2 * time.Minute); ; {
		before, known := w.seen(t, w.be1, "anna")
		for range 100 {
			w.visit(t, w.f1, "anna", "SELECT INBOX")
		}
		w.heard(t, w.be1, "anna", known+100)
		logins, _ := w.seen(t, w.be1, "anna")
		if logins-before <= 1 {
			return
		}
		t.Logf("%d logins", logins-before)
		if time.Now().After(end) {
			t.Fatal("never a hundred sessions with one login")
		}
	}
}

func (w *warmWorld) deleted(t *testing.T) {
	c := dial(t, w.f1, "anna")
	c.append("INBOX", message("one"), message("two"), message("three"))
	c.ok("SELECT INBOX")
	c.ok(`STORE 1:3 +FLAGS (\Deleted)`)
	c.ok("LOGOUT")
	c = dial(t, w.f1, "anna")
	c.do("BAD ...", "FETCH 1 FLAGS")
	has(t, c.ok("SELECT INBOX"), "* 3 EXISTS")
	c.ok("EXPUNGE")
	c.ok("LOGOUT")
}

func (w *warmWorld) condstore(t *testing.T) {
	c := dial(t, w.f1, "berta")
	c.append("INBOX", message("one"), message("two"))
	c.ok("LOGOUT")
	for _, on := range []string{"SELECT INBOX (CONDSTORE)", "FETCH 1 (MODSEQ)", "FETCH 1 FLAGS (CHANGEDSINCE 1)", `STORE 1 (UNCHANGEDSINCE 9999) +FLAGS.SILENT (\Seen)`,
		"STATUS INBOX (HIGHESTMODSEQ)", "SEARCH MODSEQ 1", "ENABLE CONDSTORE", "ENABLE QRESYNC"} {
		w.visit(t, w.f1, "berta", "SELECT INBOX", on)
		for _, line := range w.visit(t, w.f1, "berta", "SELECT INBOX", `STORE 1 +FLAGS (\Flagged)`, `STORE 1 -FLAGS (\Flagged)`, "FETCH 1 FLAGS") {
			if strings.Contains(line, "FETCH") && strings.Contains(line, "MODSEQ") {
				t.Errorf("after %s: %s", on, line)
			}
		}
	}
	w.visit(t, w.f1, "berta", "ENABLE QRESYNC", "SELECT INBOX")
	lines := w.visit(t, w.f1, "berta", "SELECT INBOX", `STORE 1 +FLAGS.SILENT (\Deleted)`, "EXPUNGE")
	has(t, lines, "* 1 EXPUNGE")
	hasNot(t, lines, "* VANISHED...")
}

func (w *warmWorld) enabled(t *testing.T) {
	for range 10 {
		lines := w.visit(t, w.f1, "berta", "ENABLE QRESYNC", "SELECT INBOX")
		has(t, lines, "* ENABLED QRESYNC")
		hasNot(t, lines, "NO ...")
		w.visit(t, w.f1, "berta", "SELECT INBOX") // which leaves a connection
	}
}

func (w *warmWorld) cut(t *testing.T) {
	c := dial(t, w.f1, "dora")
	c.append("INBOX", message("one"))
	c.ok("LOGOUT")
	for what, end := range map[string]func(c *client){
		"literal": func(c *client) {
			c.Raw("a APPEND INBOX {300}\r\n")
			c.Line(10 * time.Second)
			c.Raw("Subject: half\r\n\r\nhalf")
		},
		"line":         func(c *client) { c.Raw("a FETCH 1 (FLA") },
		"IDLE":         func(c *client) { c.Raw("a IDLE\r\n"); c.Line(10 * time.Second) },
		"200 commands": func(c *client) { c.Raw(strings.Repeat("a FETCH 1 BODY[]\r\n", 200)) },
	} {
		w.visit(t, w.f1, "dora", "SELECT INBOX")
		c := dial(t, w.f1, "dora")
		c.ok("SELECT INBOX")
		end(c)
		c.Close()
		lines := w.visit(t, w.f1, "dora", "SELECT INBOX", "FETCH 1:* (UID)")
		has(t, lines, "* 1 EXISTS")
		hasNot(t, lines, "...BODY...")
		if n := len(slices.DeleteFunc(lines, func(l string) bool { return !strings.Contains(l, " FETCH ") })); n != 1 {
			t.Errorf("cut within %s: %d answers to FETCH", what, n)
		}
	}
}

func (w *warmWorld) ended(t *testing.T) {
	admin := dial(t, w.f1, "cyrus")
	for _, what := range []struct {
		name, answer string
		happen       func()
	}{
		{"XFER", "OK ...", func() { admin.ok("XFER user/emma be2.rig.test") }},
		{"XFER back", "OK ...", func() { admin.ok("XFER user/emma be1.rig.test") }},
		{"restart", "OK ...", func() {
			if err := w.be1.Restart(); err != nil {
				t.Fatal(err)
			}
		}},
		{"cyr_deny", "NO ...", func() {
			if _, err := w.be1.Exec("cyr_deny", "emma"); err != nil {
				t.Fatal(err)
			}
		}},
		{"cyr_deny -a", "OK ...", func() {
			if _, err := w.be1.Exec("cyr_deny", "-a", "emma"); err != nil {
				t.Fatal(err)
			}
		}},
		{"DELETE", "NO [NONEXISTENT] ...", func() {
			admin.ok("SETACL user/emma cyrus c")
			admin.ok("DELETE user/emma")
		}},
	} {
		w.visit(t, w.f1, "emma", "SELECT INBOX")
		what.happen()
		// CREATE is never sent twice.
		lines := w.visit(t, w.f1, "emma", "CREATE New", "DELETE New", "SELECT INBOX")
		if got := lines[len(lines)-3]; !like(what.answer, got) {
			t.Errorf("after %s: %q, want %q (%q)", what.name, got, what.answer, lines)
		}
	}
}

func (w *warmWorld) grouped(t *testing.T) {
	// be1 has groups of its own: nobody's are changed.
	whole, err := os.ReadFile("/etc/group")
	if err != nil {
		t.Fatal(err)
	}
	members := func(names string) {
		if err := os.WriteFile(w.groups, append([]byte("club:x:7777:"+names+"\n"), whole...), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	members("carla")
	if out, err := exec.Command("nsenter", "-m", "-t", strconv.Itoa(w.be1.PID()), "mount", "--bind", w.groups, "/etc/group").CombinedOutput(); err != nil {
		t.Fatalf("giving be1 groups of its own: %v: %s", err, out)
	}
	admin := direct(t, w.be1, "cyrus")
	admin.ok("SETACL club group:club lrswip")
	admin.ok("DELETEACL club anyone")
	look := func(addr string) string {
		lines := w.visit(t, addr, "carla", "SELECT INBOX", `SELECT "Shared Folders/club"`)
		return lines[len(lines)-3]
	}
	eventually(t, "a member sees the folder", func() bool { return like("OK ...", look(w.f2)) }) // be1 may only just have been started
	members("")
	// The frontend has not heard of it, and Cyrus asks at the login only: 15 times warm_for is how long that may last.
	eventually(t, "who has left a group no longer sees its folder", func() bool { return like("NO ...", look(w.f2)) })
}

func (w *warmWorld) password(t *testing.T) {
	w.visit(t, w.f1, "frida", "SELECT INBOX")
	c, err := imapline.Dial(w.f1)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if r, err := c.Do("LOGIN frida wrong"); err != nil || r.Status != "NO" {
		t.Errorf("the wrong password is told %+v %v", r, err)
	}
	file := filepath.Join(w.c.Dir, "users")
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	changed := strings.Replace(string(text), "frida:{PLAIN}"+Password, "frida:{PLAIN}another", 1)
	if changed == string(text) {
		t.Fatalf("frida is not in %s", text)
	}
	if err := os.WriteFile(file, []byte(changed), 0o600); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the new password counts", func() bool {
		c, err := imapline.Login(w.f1, "frida", "another")
		if err == nil {
			c.Do("LOGOUT")
			c.Close()
		}
		return err == nil
	})
	if c, err := imapline.Login(w.f1, "frida", Password); err == nil {
		c.Close()
		t.Error("the old password is still good")
	}
}

func (w *warmWorld) turns(t *testing.T) {
	var all sync.WaitGroup
	for i := range 8 {
		all.Go(func() {
			for j := range 25 {
				user := []string{"anna", "greta"}[(i+j)%2]
				c, err := imapline.Dial(w.f1)
				if err != nil {
					t.Error(err)
					return
				}
				for _, command := range []string{`ID ("name" "` + user + `")`, "LOGIN " + user + " " + Password, "SELECT INBOX", "LOGOUT"} {
					if _, err := c.OK("%s", command); err != nil {
						t.Errorf("%s: %s: %v", user, command, err)
					}
				}
				c.Close()
			}
		})
	}
	all.Wait()
	w.heard(t, w.be1, "greta", 100)
}

func (w *warmWorld) crowded(t *testing.T) {
	conf := filepath.Join(w.Dir, "be2", "cyrus.conf")
	text, err := os.ReadFile(conf)
	if err != nil {
		t.Fatal(err)
	}
	narrow := regexp.MustCompile(`(  imap .*)maxchild=\d+`).ReplaceAll(text, []byte("${1}maxchild=5"))
	if err := os.WriteFile(conf, narrow, 0o644); err != nil || string(narrow) == string(text) {
		t.Fatal("cyrus.conf is as it was", err)
	}
	if err := w.be2.Restart(); err != nil {
		t.Fatal(err)
	}
	var open []*client
	for _, user := range []string{"hanna", "hanna", "ida", "ida", "jutta"} {
		c := dial(t, w.f1, user)
		c.ok("SELECT INBOX")
		open = append(open, c)
	}
	before := w.dropped(t, "f1", "crowded") // a probe may be the first to need a place
	for _, c := range open {
		c.ok("LOGOUT")
	}
	dial(t, w.f1, "cyrus").ok("SETACL user/jutta jutta lrswipkxtecda") // which needs a sixth place
	if w.dropped(t, "f1", "crowded") == before {
		t.Error("no connection was given up for somebody else")
	}
}

func (w *warmWorld) few(t *testing.T) {
	closed := func() int { return w.dropped(t, "f1", "full") + w.dropped(t, "f1", "crowded") }
	before := closed()
	var open []*client
	for range 3 {
		c := dial(t, w.f1, "greta")
		c.ok("SELECT INBOX")
		open = append(open, c)
	}
	for _, c := range open {
		c.ok("LOGOUT")
	}
	if closed() == before {
		t.Error("the third is kept, too")
	}
	w.visit(t, w.f2, "greta", "SELECT INBOX")
	eventually(t, "the second frontend keeps nothing any more", func() bool { return w.metric(t, "f2", `connections{backend="be1.rig.test"}`) == 0 })
}

func (w *warmWorld) off(t *testing.T) {
	conf := w.c.Env("F2_CONFIG")
	text, err := os.ReadFile(conf)
	if err != nil {
		t.Fatal(err)
	}
	changed := strings.Replace(string(text), `warm_for = "500ms"`, `warm_for = "0s"`, 1)
	if err := os.WriteFile(conf, []byte(changed), 0o600); err != nil || changed == string(text) {
		t.Fatalf("f2 cannot be changed: %v\n%s", err, text)
	}
	w.visit(t, w.f2, "dora", "SELECT INBOX")
	if err := w.c.Signal("f2", syscall.SIGHUP); err != nil {
		t.Fatal(err)
	}
	eventually(t, "f2 has taken it over", func() bool {
		w.visit(t, w.f2, "dora", "SELECT INBOX")
		return w.metric(t, "f2", `connections{backend="be1.rig.test"}`) == 0
	})
	before, known := w.seen(t, w.be1, "dora")
	for range 10 {
		w.visit(t, w.f2, "dora", "SELECT INBOX")
	}
	w.heard(t, w.be1, "dora", known+10)
	if logins, _ := w.seen(t, w.be1, "dora"); logins != before+10 {
		t.Errorf("%d logins for ten sessions", logins-before)
	}
	if n := w.metric(t, "f2", `connections{backend="be1.rig.test"}`); n != 0 {
		t.Errorf("%d are kept", n)
	}
}
