//go:build cyrus

package moves

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"murder/test/cyrus"
)

// stopSite tests the commands of users that would stop Cyrus's replication.
type stopSite struct {
	modeSite
	backlog bool
	prefix  string // of the folders of one case
}

// runStops runs a case with replication running, and with a backlog. Mail must then flow, and the servers be equal.
func (s modeSite) runStops(t *testing.T, name string, test func(stopSite, *testing.T)) {
	for _, mode := range []string{"running", "backlog"} {
		passed := t.Run(name+"/"+mode, func(t *testing.T) {
			c := stopSite{s, mode == "backlog", name + "-" + mode}
			test(c, t)
			c.wantEqual(t)
		})
		if !passed {
			t.FailNow()
		}
	}
}

// during puts all changes into one sync log, if the case is for a backlog.
func (s stopSite) during(t *testing.T, changes func()) {
	s.awaitReplicated(t)
	if s.backlog {
		s.signalSyncClient(t, syscall.SIGSTOP)
		defer s.signalSyncClient(t, syscall.SIGCONT)
	}
	changes()
}

func (s stopSite) kim(t *testing.T, commands ...string) {
	t.Helper()
	must[string](t)(s.viaFrontend(t, "kim", commands...))
}

// fill creates folders that have one message each.
func (s stopSite) fill(t *testing.T, names ...string) {
	t.Helper()
	for i, name := range names {
		s.kim(t, "CREATE "+name)
		s.file(t, s.be1, "kim", name, fmt.Sprint(s.prefix, i))
	}
}

func (s stopSite) wantEqual(t *testing.T) {
	t.Helper()
	s.awaitReplicated(t)
	s.wantProtected(t, s.prefix)

	list := func(n *cyrus.Node) []string {
		lines := strings.Split(s.as(t, n, "kim", `LIST "" * RETURN (STATUS (MESSAGES UIDNEXT UIDVALIDITY HIGHESTMODSEQ))`), "\n")
		return slices.DeleteFunc(lines, func(line string) bool { return !strings.HasPrefix(line, "* STATUS") })
	}
	if backend, replica := list(s.be1), list(s.be2); len(backend) == 0 || !slices.Equal(backend, replica) {
		t.Errorf("the backend has\n%s\nand the replica\n%s", strings.Join(backend, "\n"), strings.Join(replica, "\n"))
	}
}

func startStopSite(t *testing.T, conf ...string) modeSite {
	s := startModeSite(t, 1, "require", conf...)
	s.as(t, s.be1, "cyrus", "CREATE team", "SETACL team kim lrswipkxtea", "CREATE user.lee", "SETACL user.lee kim lrswipkxtea")
	return s
}

func TestNoUserStopsAPair(t *testing.T) {
	t.Parallel()
	s := startStopSite(t)
	s.runStops(t, "swap", stopSite.testSwaps)
	s.runStops(t, "nil", stopSite.testKeywordNIL)
	s.runStops(t, "long", stopSite.testLongNames)
	s.runStops(t, "longest", stopSite.testLongestName)
	s.runStops(t, "slots", stopSite.testKeywordSlots)
}

// rotation returns the commands that give each folder the name of the one before it.
func rotation(names ...string) (commands []string) {
	free := names[0] + "-tmp"
	for _, name := range append(slices.Clone(names), free) {
		commands, free = append(commands, "RENAME "+name+" "+free), name
	}
	return commands
}

func (s stopSite) testSwaps(t *testing.T) {
	own, shared, other := "INBOX."+s.prefix, "team."+s.prefix, "user.lee."+s.prefix
	var commands []string
	for _, names := range [][]string{
		{own + "a", own + "b"},
		{own + "c", own + "d", own + "e"},
		{shared + "a", shared + "b"},
		{own + "f", shared + "f", shared + "g", other + "f", other + "g"},
	} {
		s.fill(t, names...)
		commands = append(commands, rotation(names...)...)
	}
	s.fill(t, own+"a.child", own+"b.child", own+"b.only", own+"x", own+"y")
	commands = append(commands, slices.Repeat(rotation(own+"x", own+"y"), 3)...)

	s.during(t, func() {
		s.kim(t, commands...)
		s.file(t, s.be1, "kim", own+"a", "after")
	})

	// The folders now have earlier names in common.
	for range 2 {
		s.during(t, func() { s.kim(t, commands...) })
	}
}

func (s stopSite) testKeywordNIL(t *testing.T) {
	folder := "INBOX." + s.prefix
	s.fill(t, folder)
	s.during(t, func() { s.kim(t, "SELECT "+folder, "STORE 1 +FLAGS (NIL NonJunk)") })
	s.awaitReplicated(t)
	wantText(t, s.as(t, s.be2, "kim", "EXAMINE "+folder, "FETCH 1 FLAGS"), "NIL NonJunk))")

	// After a change on the replica, sync_client reads the keywords from there.
	s.as(t, s.be2, "kim", "SELECT "+folder, `STORE 1 +FLAGS (\Flagged)`, `STORE 1 +FLAGS (\Draft)`)
	s.during(t, func() { s.file(t, s.be1, "kim", folder+" (NIL)", "second") })
}

// longName returns a folder of kim whose internal name has that length.
func (s stopSite) longName(length int) string {
	return "INBOX." + s.prefix + strings.Repeat("x", length-len("user.kim."+s.prefix))
}

func (s stopSite) testLongNames(t *testing.T) {
	s.fill(t, s.longName(473), s.longName(474), s.longName(489))
	s.during(t, func() {
		s.kim(t, "DELETE "+s.longName(473))
		for _, length := range []int{474, 489} {
			name := s.longName(length)
			if s.be1.Release() == cyrus.Release36 {
				_, err := s.viaFrontend(t, "kim", "DELETE "+name)
				wantText(t, fmt.Sprint(err), fmt.Sprint(length-473, " or more characters shorter"))
				s.refused(t, "mailbox rename", "mailbox", "delete", "user.kim", "--yes")

				shorter := fmt.Sprint(s.longName(470), length)
				s.kim(t, "RENAME "+name+" "+shorter)
				name = shorter
			}
			s.kim(t, "DELETE "+name)
		}
	})
}

func (s stopSite) testLongestName(t *testing.T) {
	name := s.longName(490)
	s.fill(t, name)
	s.during(t, func() {
		if s.be1.Release() == cyrus.Release36 {
			_, err := s.viaFrontend(t, "kim", "DELETE "+name)
			wantText(t, fmt.Sprint(err), "murderctl mailbox rename")
			s.ctl(t, "mailbox", "rename", strings.Replace(name, "INBOX", "user.kim", 1), "user.kim."+s.prefix, "--yes")
			name = "INBOX." + s.prefix
		}
		s.kim(t, "DELETE "+name)
	})
}

// advice returns the part of doctor's output that matches a pattern.
func (s stopSite) advice(t *testing.T, pattern string) (match string) {
	t.Helper()
	re := regexp.MustCompile(pattern)
	pairAwait(t, "doctor says "+pattern, func() error {
		out, _ := s.Murderctl(t.Context(), s.at, "doctor", "-o", "json")
		match = re.FindString(string(out))
		return pairCheck(match != "", string(out))
	})
	return match
}

func (s stopSite) testKeywordSlots(t *testing.T) {
	keywords := func(prefix string) (list string) {
		for i := range 98 {
			list += fmt.Sprint(" ", prefix, i)
		}
		return "(kept" + list + ")"
	}
	folder := "INBOX." + s.prefix
	s.fill(t, folder)
	s.kim(t, "SELECT "+folder, "STORE 1 FLAGS "+keywords("old"))

	s.during(t, func() {
		s.kim(t, "SELECT "+folder, "STORE 1 FLAGS (kept)")
		if !s.backlog {
			s.awaitReplicated(t)
		}
		s.exec(t, s.be1, "cyr_expire", "-E", "3", "-t")
		s.kim(t, "SELECT "+folder, "STORE 1 FLAGS "+keywords("new"))
	})

	s.wantDoctor(t, "user.kim."+s.prefix, "no free slot for another keyword")
	command := strings.Fields(s.advice(t, `cyr_expire [^"]*`))
	s.exec(t, s.be2, command[0], command[1:]...)
	s.awaitReplicated(t)
	for _, n := range []*cyrus.Node{s.be1, s.be2} {
		wantText(t, s.as(t, n, "kim", "EXAMINE "+folder, "SEARCH KEYWORD kept KEYWORD new97 UNKEYWORD old0"), "SEARCH 1")
	}
}
