//go:build cyrus

package moves

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"murder/test/cyrus"
	"murder/test/kit/harness"
	"murder/test/kit/imapline"
	"murder/test/kit/mailuser"
)

// offlineCache is what a QRESYNC client remembers of one of pat's folders.
type offlineCache struct {
	folder           string
	validity, modseq int
	uids             []int
}

func qresyncSession(t *testing.T, addr string, commands ...string) (lines []string) {
	t.Helper()
	c := must[*imapline.Conn](t)(mailuser.User{Name: "pat"}.Login(addr))
	defer c.Close()
	for _, command := range append([]string{"ENABLE QRESYNC"}, commands...) {
		lines = must[imapline.Reply](t)(c.OK("%s", command)).Lines
	}
	return lines
}

func readCache(t *testing.T, addr, folder string) offlineCache {
	t.Helper()
	numbers := func(pattern string, lines []string) (found []int) {
		for _, match := range regexp.MustCompile(pattern).FindAllStringSubmatch(strings.Join(lines, "\n"), -1) {
			found = append(found, must[int](t)(strconv.Atoi(match[1])))
		}
		return found
	}
	state := numbers(`\[(?:UIDVALIDITY|HIGHESTMODSEQ) (\d+)`, qresyncSession(t, addr, "EXAMINE "+folder))
	return offlineCache{folder, state[0], state[1], numbers(`UID (\d+)`, qresyncSession(t, addr, "EXAMINE "+folder, "FETCH 1:* (UID)"))}
}

// resyncs are the ways to ask for the changes.
func (c offlineCache) resyncs() [][]string {
	return [][]string{
		{fmt.Sprintf("SELECT %s (QRESYNC (%d %d))", c.folder, c.validity, c.modseq)},
		{fmt.Sprintf("EXAMINE %s (QRESYNC (%d %d 1:50 (1 %d)))", c.folder, c.validity, c.modseq, c.uids[0])},
		{"SELECT " + c.folder, fmt.Sprintf("UID FETCH 1:* (FLAGS) (CHANGEDSINCE %d VANISHED)", c.modseq)},
		{"EXAMINE " + c.folder, fmt.Sprintf("uid fetch 50:2,1 (FLAGS) (vanished changedsince %d)", c.modseq)},
	}
}

// wantAfterResync fails unless each kind of resync leaves these UIDs in the cache, and has the text in a later response.
func (c offlineCache) wantAfterResync(t *testing.T, addr, text string, want ...int) {
	t.Helper()
	for _, commands := range c.resyncs() {
		left, fetched := slices.Clone(c.uids), false
		lines := qresyncSession(t, addr, commands...)
		for _, line := range lines {
			set, vanished := strings.CutPrefix(strings.TrimSpace(line), "* VANISHED (EARLIER) ")
			if fetched = fetched || strings.Contains(line, " FETCH "); !vanished || fetched {
				continue
			}
			for part := range strings.SplitSeq(set, ",") {
				ends := strings.Split(part, ":")
				first, last := must[int](t)(strconv.Atoi(ends[0])), must[int](t)(strconv.Atoi(ends[len(ends)-1]))
				left = slices.DeleteFunc(left, func(uid int) bool { return first <= uid && uid <= last })
			}
		}
		if !slices.Equal(left, want) || !strings.Contains(strings.Join(lines, "\n"), text) {
			t.Errorf("%q leaves %v, want %v and %q:\n%s", commands, left, want, text, strings.Join(lines, "\n"))
		}
	}
}

// wantPlainResync fails unless the frontend adds nothing to a backend's responses.
func (s *pairSite) wantPlainResync(t *testing.T, c offlineCache, n *cyrus.Node) {
	t.Helper()
	for _, commands := range c.resyncs() {
		got, want := qresyncSession(t, s.Addr("f1", "imap"), commands...), qresyncSession(t, n.Addr(cyrus.IMAPPort), commands...)
		if !slices.Equal(got, want) {
			t.Errorf("%q:\ngot  %q\nwant %q", commands, got, want)
		}
	}
}

func (s *pairSite) fillAsPat(t *testing.T, n *cyrus.Node, folder string, count int) {
	for i := range count {
		text := mailuser.Message(fmt.Sprint(folder, i), 500)
		s.as(t, n, "pat", fmt.Sprintf("APPEND %s {%d+}\r\n%s", folder, len(text), text), "SELECT "+folder)
	}
}

func (s *pairSite) expungeAsPat(t *testing.T, n *cyrus.Node, folder string, uid int) {
	s.as(t, n, "pat", "SELECT "+folder, fmt.Sprintf(`UID STORE %d +FLAGS (\Deleted)`, uid), "EXPUNGE")
}

func (s *pairSite) purge(t *testing.T, n *cyrus.Node, c offlineCache) {
	pairAwait(t, "cyr_expire purges the expunged messages", func() error {
		s.exec(t, n, "cyr_expire", "-X", "0s")
		dump := s.as(t, n, "cyrus", "SYNCGET FULLMAILBOX user.pat"+strings.TrimPrefix(c.folder, "INBOX"))
		return pairCheck(!strings.Contains(dump, `\Expunged`), dump)
	})
}

func TestQresyncAfterFailover(t *testing.T) {
	t.Parallel()
	s := startReturnSite(t, "pat")
	frontend := s.Addr("f1", "imap")
	s.as(t, s.be1, "cyrus", "CREATE user.pat")
	s.fillAsPat(t, s.be1, "INBOX", 3)
	s.replay(t)
	s.fillAsPat(t, s.be1, "INBOX", 2)
	cache := readCache(t, frontend, "INBOX")
	s.failOver(t)

	// The old server may have issued any mod-sequence.
	first := readCache(t, frontend, "INBOX").modseq
	higher := first + 1000
	for _, cache.modseq = range []int{cache.modseq, higher} {
		cache.wantAfterResync(t, frontend, "", 1, 2, 3)
	}

	s.expungeAsPat(t, s.be2, "INBOX", 2)
	s.as(t, s.be2, "pat", "SELECT INBOX", "UID STORE 3 +FLAGS (Later)")
	for _, cache.modseq = range []int{first - 1, first, first + 1} {
		cache.wantAfterResync(t, frontend, "Later) UID 3", 1, 3)
	}
	cache.modseq = higher
	cache.wantAfterResync(t, frontend, "", 1, 3)

	cache = readCache(t, frontend, "INBOX")
	s.wantPlainResync(t, cache, s.be2)
	s.expungeAsPat(t, s.be2, "INBOX", 3)
	s.wantPlainResync(t, cache, s.be2)
}

// Cyrus does not replicate what it knows about purged messages. The frontend has seen only one of the folders before.
func TestQresyncAfterPurge(t *testing.T) {
	t.Parallel()
	s := startRelaySite(t, harness.Options{Coordinators: 1, Frontends: 1}, cyrus.Options{Backends: 3, NoPush: true, Users: []string{"pat"}})
	frontend, be3 := s.Addr("f1", "imap"), s.rig.Node("be3")
	s.as(t, be3, "cyrus", "CREATE user.pat", "CREATE user.pat.unseen")
	s.fillAsPat(t, be3, "INBOX", 5)
	s.fillAsPat(t, be3, "INBOX.unseen", 5)
	caches := []offlineCache{readCache(t, frontend, "INBOX"), readCache(t, be3.Addr(cyrus.IMAPPort), "INBOX.unseen")}
	for _, c := range caches {
		s.expungeAsPat(t, be3, c.folder, 2)
		s.expungeAsPat(t, be3, c.folder, 5)
		s.purge(t, be3, c)
		s.as(t, be3, "pat", "SELECT "+c.folder, "UID STORE 3 +FLAGS (Later)")
	}

	check := func(active *cyrus.Node) {
		for _, c := range caches {
			c.wantAfterResync(t, frontend, "Later) UID 3", 1, 3, 4)
			current := readCache(t, frontend, c.folder)
			s.as(t, active, "pat", "SELECT "+c.folder, "UID STORE 4 FLAGS ("+active.Name+")")
			s.wantPlainResync(t, current, active)
		}
	}
	s.ctl(t, "move", "user", "pat", "--to", s.be1.Server, "--by-day", "--yes")
	check(s.be1)
	s.awaitReplicated(t)
	s.ctl(t, "backend", "switch-over", s.be1.Server, "--yes")
	check(s.be2)
}
