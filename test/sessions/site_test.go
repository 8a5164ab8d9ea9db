//go:build cyrus

package sessions

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"murder/cluster/moves/move"
	"murder/test/cyrus"
	"murder/test/kit/dialogue"
	"murder/test/kit/harness"
	"murder/test/kit/imapline"
	"murder/test/kit/loopback"
	"murder/test/kit/wait"
)

func TestMain(m *testing.M) { harness.Main(m) }

const (
	relayPort = 1143
	// owner has the folders, and is moved. The others only read them.
	owner = "ann"
)

var users = []string{owner, "reader", "removed", "denied", "locked"}

// site is a cluster before two Cyrus backends. Frontend f2 checks passwords at the backends, and soon stops trying to resume.
// Both reach the backends through relays, by which a test sees their commands and breaks their connections.
type site struct {
	*harness.Cluster
	rig    *cyrus.Rig
	nodes  []*cyrus.Node
	relays []*dialogue.Relay
	at     int            // the owner's backend
	direct *imapline.Conn // the owner's own session there, nil until it is needed
	serial int

	// barred keeps sessions from resuming, so that a test can change their mailboxes meanwhile.
	barred atomic.Bool
	spy    atomic.Pointer[func(dialogue.Line) dialogue.Fate]

	mu    sync.Mutex
	links map[[2]int]*link
}

// link is what a relay has seen on one connection.
type link struct {
	selected string // the command
	snapshot string // the tag of the frontend's FETCH
	count    int    // of messages
	stale    bool
	fresh    time.Time // when the response to that FETCH passed
}

func startSite(t testing.TB, release cyrus.Release) *site {
	cyrus.Require(t)
	release.Require(t)
	net, err := loopback.Claim()
	check(t, err)
	t.Cleanup(func() { _ = net.Release() })
	o := cyrus.Options{Net: net, Users: append(slices.Clone(users), "stranger"), Releases: map[string]cyrus.Release{"": release},
		Conf: map[string][]string{"": {"munge8bit: no"}}}
	args, err := cyrus.ClusterArgs(o)
	check(t, err)
	args = slices.Concat(args, []string{"--set", "cluster.timing=wan", "--set", "move.retry_delay=200ms",
		"--set", "f2/users.passthrough=true", "--set", "f2/imap.resume_for=4s"})
	for _, key := range []string{`f1/backends.servers."be1`, `f1/backends.servers."be2`, `f2/backends.servers."be1`, `f2/backends.servers."be2`} {
		args = append(args, "--set", fmt.Sprintf(`%s.rig.test".imap=%d`, key, relayPort))
	}
	s := &site{Cluster: harness.Start(t, harness.Options{Net: net, Coordinators: 1, Frontends: 2, Args: args})}
	o.Mupdate = s.Addr("c1", "mupdate")
	s.rig = cyrus.Start(t, o)
	s.nodes = s.rig.Backends()
	s.listen(t)
	t.Cleanup(s.closeRelays)
	s.createOwner(t)
	return s
}

func (s *site) createOwner(t testing.TB) {
	admin, err := s.nodes[0].IMAP("cyrus")
	check(t, err)
	_, err = admin.OK("CREATE user.%s", owner)
	check(t, err)
	check(t, admin.Close())
	check(t, s.AwaitBackends(t.Context()))
}

func (s *site) listen(t testing.TB) {
	s.relays, s.links = nil, make(map[[2]int]*link)
	for i, n := range s.nodes {
		r, err := dialogue.Listen(n.Addr(relayPort), n.Addr(cyrus.IMAPPort))
		check(t, err)
		r.Decide(func(l dialogue.Line) dialogue.Fate { return s.observe(i, l) })
		s.relays = append(s.relays, r)
	}
}

func (s *site) closeRelays() {
	for _, r := range s.relays {
		r.Close()
	}
}

func (s *site) observe(node int, l dialogue.Line) dialogue.Fate {
	if spy := s.spy.Load(); spy != nil {
		if fate := (*spy)(l); fate != dialogue.Pass {
			return fate
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	key := [2]int{node, l.Conn}
	if s.links[key] == nil {
		s.links[key] = new(link)
	}
	k := s.links[key]
	tag, text, _ := strings.Cut(l.Text, " ")
	switch {
	case l.Client && (strings.HasPrefix(text, "SELECT ") || strings.HasPrefix(text, "EXAMINE ")):
		// EXAMINE passes: the frontend uses it to confirm an expunge, and closes a stale session if that fails.
		if *k = (link{selected: text}); s.barred.Load() && strings.HasPrefix(text, "SELECT ") {
			return dialogue.CutBefore
		}
	case l.Client && strings.HasSuffix(text, ":* (UID EMAILID)"):
		k.snapshot = tag
	case l.Client && (text == "LOGOUT" || text == "UNSELECT"):
		*k = link{}
	case l.Client:
	case tag == k.snapshot:
		k.stale, k.fresh = false, time.Now()
	case strings.HasSuffix(text, " EXISTS") && text != fmt.Sprint(k.count, " EXISTS"):
		k.count, _ = strconv.Atoi(strings.Fields(text)[0])
		k.stale = true
	case strings.HasSuffix(text, " EXPUNGE"):
		k.count, k.stale = k.count-1, true
	case strings.HasPrefix(text, "VANISHED "):
		k.count, k.stale = k.count-len(members(strings.Fields(text)[1])), true
	}
	return dialogue.Pass
}

func (s *site) watch(t *testing.T, spy func(dialogue.Line) dialogue.Fate) {
	s.spy.Store(&spy)
	t.Cleanup(func() { s.spy.Store(nil) })
}

// awaitSnapshots waits until the frontends have current snapshots of the folders.
func (s *site) awaitSnapshots(t testing.TB, folders ...*folder) {
	t.Helper()
	until(t, "snapshots", func() bool {
		s.mu.Lock()
		defer s.mu.Unlock()
		for _, k := range s.links {
			// The relay shows a line before it passes it on, and a cut must not come between.
			if (k.stale || time.Since(k.fresh) < 200*time.Millisecond) && slices.ContainsFunc(folders, func(f *folder) bool { return strings.Contains(k.selected, f.base) }) {
				return false
			}
		}
		return true
	})
}

func until(t testing.TB, what string, done func() bool) {
	t.Helper()
	wait.Until(t, patience, what, done)
}

func (s *site) login(t *testing.T, user string) *client {
	t.Helper()
	return dial(t, s.Addr("f1", "imap"), user, false)
}

func (s *site) ctl(t testing.TB, node string, args ...string) string {
	t.Helper()
	out, err := s.Murderctl(t.Context(), node, args...)
	check(t, err)
	return string(out)
}

// The ways in which sessions lose their backend.

func (s *site) move(t testing.TB) {
	t.Helper()
	s.at, s.direct = 1-s.at, nil
	conn, err := s.Admin("c1")
	check(t, err)
	defer conn.Close()
	preview, err := move.PreviewPlan.Call(t.Context(), conn, move.Query{Users: []string{owner}, To: s.nodes[s.at].Server})
	check(t, err)
	plan, err := move.SubmitPlan.Call(t.Context(), conn, move.Submission{Options: move.Options{Title: preview.Title, By: "test", Now: true},
		Moves: []move.Request{preview.Moves[0].Request}})
	check(t, err)
	until(t, "the move", func() bool {
		plan, err = move.GetPlan.At(fmt.Sprint(plan.ID)).With("limit", "1").Do(t.Context(), conn)
		check(t, err)
		return plan.Finished()
	})
	if plan.Done != 1 {
		t.Fatalf("the move failed: %+v", plan)
	}
	s.forget(1 - s.at) // sessions in IDLE may have resumed at the target already
}

func (s *site) restart(t testing.TB) {
	t.Helper()
	check(t, s.nodes[s.at].Stop())
	s.start(t)
}

func (s *site) crash(t testing.TB) {
	t.Helper()
	s.nodes[s.at].Kill()
	s.start(t)
}

func (s *site) start(t testing.TB) {
	t.Helper()
	s.forget(s.at)
	s.direct = nil
	check(t, s.nodes[s.at].Start())
}

// cut breaks the frontends' connections, and leaves Cyrus running.
func (s *site) cut(t testing.TB) {
	s.closeRelays()
	s.listen(t)
}

// forget drops what is known of a backend's connections, which have ended.
func (s *site) forget(node int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.links, func(key [2]int, _ *link) bool { return key[0] == node })
}

// change runs commands as the owner at the backend, and returns the untagged responses of the last.
func (s *site) change(t testing.TB, commands ...string) (lines []string) {
	t.Helper()
	if s.direct == nil {
		var err error
		s.direct, err = s.nodes[s.at].IMAP(owner)
		check(t, err)
		s.direct.Patience = patience
	}
	for _, command := range commands {
		r, err := s.direct.OK("%s", command)
		check(t, err)
		lines = r.Lines
	}
	return lines
}

// folder is one of the owner's, which others may use too.
type folder struct {
	s    *site
	base string // unique, and the end of each of its names
}

func (s *site) folder(t testing.TB, messages int) *folder {
	t.Helper()
	s.serial++
	f := &folder{s, fmt.Sprintf("f%05d", s.serial)}
	s.change(t, "CREATE "+f.name(), "SETACL "+f.name()+" anyone lrs")
	f.add(t, messages)
	return f
}

func (f *folder) name() string   { return "INBOX." + f.base }
func (f *folder) shared() string { return "user." + owner + "." + f.base }

func (f *folder) add(t testing.TB, messages int) {
	t.Helper()
	command := "APPEND " + f.name()
	for range messages {
		f.s.serial++
		text := fmt.Sprintf("Subject: message %d\r\n\r\nHello\r\n", f.s.serial)
		command += fmt.Sprintf(" {%d+}\r\n%s", len(text), text)
	}
	if messages > 0 {
		f.s.change(t, command)
	}
}

func (f *folder) change(t testing.TB, commands ...string) []string {
	t.Helper()
	return f.s.change(t, append([]string{"SELECT " + f.name()}, commands...)...)
}

func (f *folder) expunge(t testing.TB, uids string) {
	t.Helper()
	f.change(t, "UID STORE "+uids+` +FLAGS (\Deleted)`, "UID EXPUNGE "+uids)
}

// churn expunges two messages, flags another with a new keyword, and adds two.
func (f *folder) churn(t testing.TB) {
	t.Helper()
	f.change(t, `UID STORE 1 +FLAGS (\Flagged fresh)`)
	f.expunge(t, "2,4")
	f.add(t, 2)
}

// truth returns the messages as the owner sees them at the backend.
func (f *folder) truth(t testing.TB) (list []message) {
	t.Helper()
	for _, line := range f.change(t, "UID FETCH 1:* (FLAGS)") {
		var m message
		if check(t, m.update(line)); strings.Contains(line, " FETCH ") {
			list = append(list, m)
		}
	}
	return list
}

func (s *site) count(t testing.TB, node, outcome, reason string) float64 {
	t.Helper()
	all, err := s.Metrics(t.Context(), node)
	check(t, err)
	return all[fmt.Sprintf(`murder_imap_resumes_total{outcome=%q,reason=%q}`, outcome, reason)]
}

func TestSessions(t *testing.T) {
	for _, release := range []cyrus.Release{cyrus.Release36, cyrus.Release310} {
		t.Run(fmt.Sprint(release), func(t *testing.T) {
			t.Parallel()
			startSite(t, release).test(t, release)
		})
	}
}

// TestSessionsRelease312 includes UTF8=ACCEPT, which earlier releases lack.
func TestSessionsRelease312(t *testing.T) {
	t.Parallel()
	startSite(t, cyrus.Release312).test(t, cyrus.Release312)
}

// test runs each case on one release, and on all of them in the long run.
func (s *site) test(t *testing.T, release cyrus.Release) {
	run := func(name string, short cyrus.Release, test func(*testing.T)) {
		t.Run(name, func(t *testing.T) {
			if release != short && release != cyrus.Release312 { // which make test-cyrus leaves out
				harness.Long(t)
			}
			defer s.barred.Store(false)
			test(t)
		})
	}
	run("busy clients", cyrus.Release36, s.testBusyClients) // those with many moves come first, while the owner has few folders
	run("random", cyrus.Release36, s.testRandom)
	run("move", cyrus.Release310, func(t *testing.T) { s.testSurvival(t, s.move) })
	run("restart", cyrus.Release36, func(t *testing.T) { s.testSurvival(t, s.restart) })
	run("crash", cyrus.Release310, func(t *testing.T) { s.testSurvival(t, s.crash) })
	run("outage", cyrus.Release36, s.testOutage)
	run("short session", cyrus.Release36, s.testShortSession) // not after a cut, when its first command could be refused
	run("closed", cyrus.Release310, s.testClosed)
	run("lost response", cyrus.Release36, s.testLostResponse)
	run("three losses", cyrus.Release310, s.testLosses)
	run("older disk", cyrus.Release310, s.testOlderDisk)
	run("UTF-8", release, s.testUTF8)
}
