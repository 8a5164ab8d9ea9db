//go:build cyrus

package sessions

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"murder/test/cyrus"
	"murder/test/kit/dialogue"
	"murder/test/kit/harness"
)

// scenario is one session across a gap. Its folder has five messages unless it says otherwise.
type scenario struct {
	name     string
	messages int                               // -1 for none
	before   func(*testing.T, *folder) *client // default: the owner selects the folder
	during   func(*folder, testing.TB)         // default: churn
	after    func(*testing.T, *folder, *client)
}

// play runs all scenarios across one gap.
func (s *site) play(t *testing.T, interrupt func(testing.TB), list []scenario) {
	folders, clients := make([]*folder, len(list)), make([]*client, len(list))
	for i, sc := range list {
		if sc.messages == 0 {
			sc.messages = 5
		}
		if folders[i] = s.folder(t, max(sc.messages, 0)); sc.before != nil {
			clients[i] = sc.before(t, folders[i])
		} else {
			clients[i] = s.selects(t, folders[i])
		}
	}
	s.awaitSnapshots(t, folders...)
	s.barred.Store(true)
	interrupt(t)
	s.awaitDetached(t, folders...)
	for i, sc := range list {
		if sc.during == nil {
			sc.during = (*folder).churn
		}
		sc.during(folders[i], t)
	}
	s.barred.Store(false)
	for i, sc := range list {
		t.Run(sc.name, func(t *testing.T) {
			if clients[i] == nil {
				t.Skip("this release lacks the extension")
			}
			clients[i].t = t
			sc.after(t, folders[i], clients[i])
		})
	}
}

func (s *site) selects(t *testing.T, f *folder) *client {
	return s.login(t, owner).open("SELECT", f.name())
}

func (s *site) idles(t *testing.T, f *folder) *client {
	c := s.selects(t, f)
	c.idle()
	return c
}

func verified(t *testing.T, f *folder, c *client) { c.verify(f.truth(t)) }

func pushed(t *testing.T, f *folder, c *client) {
	c.await(f.truth(t))
	f.add(t, 1) // and it stays in IDLE
	c.await(f.truth(t))
	if got := c.done(); !strings.HasPrefix(got, "OK") {
		t.Fatalf("DONE: %s", got)
	}
	verified(t, f, c)
}

func nothing(*folder, testing.TB) {}

func want(t *testing.T, text string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if absent, not := strings.CutPrefix(part, "no "); strings.Contains(text, absent) == not {
			t.Errorf("want %s in:\n%s", part, text)
		}
	}
}

func (s *site) testSurvival(t *testing.T, interrupt func(testing.TB)) {
	enabled := func(extension string) func(*testing.T, *folder) *client {
		return func(t *testing.T, f *folder) *client {
			c := s.login(t, owner)
			c.ok("ENABLE %s", extension)
			return c.open("SELECT", f.name())
		}
	}
	flagOldest := func(f *folder, t testing.TB) {
		f.change(t, `UID STORE 1,200 +FLAGS (\Answered)`)
		f.expunge(t, "299")
	}
	onlyChanged := func(t *testing.T, f *folder, c *client) {
		got := c.ok("NOOP")
		if want(t, got, "* 1 FETCH", "* 200 FETCH"); strings.Count(got, " FETCH ") != 2 || strings.Contains(got, "MODSEQ") != c.condstore {
			t.Errorf("want two FETCH responses in:\n%s", got)
		}
		verified(t, f, c)
		c.ok(`STORE 2 +FLAGS (\Seen)`) // shows whether the backend has turned CONDSTORE on
	}
	deleted := func(t *testing.T, f *folder) *client {
		c := s.selects(t, f)
		c.ok(`STORE 5 +FLAGS (\Deleted)`)
		return c
	}
	hasLast := func(t *testing.T, f *folder) bool {
		return slices.ContainsFunc(f.truth(t), func(m message) bool { return m.uid == 5 })
	}
	s.play(t, interrupt, []scenario{
		{name: "1 IDLE", before: s.idles, after: func(t *testing.T, f *folder, c *client) {
			c.await(f.truth(t))
			want(t, strings.Join(c.seen, "\n"), `\Seen fresh)`, "[PERMANENTFLAGS", "* 4 EXPUNGE\n* 2 EXPUNGE\n* 5 EXISTS", " RECENT")
			pushed(t, f, c)
		}},
		{name: "1 8 IDLE with QRESYNC, TLS and COMPRESS", before: func(t *testing.T, f *folder) *client {
			c := dial(t, s.Addr("f1", "imaps"), owner, true)
			c.compress()
			c.ok("ENABLE QRESYNC")
			c.open("SELECT", f.name()).idle()
			return c
		}, after: func(t *testing.T, f *folder, c *client) {
			c.await(f.truth(t))
			want(t, strings.Join(c.seen, "\n"), "* VANISHED 2,4", "MODSEQ")
			pushed(t, f, c)
		}},
		{name: "2 IDLE that has fetched nothing", before: func(t *testing.T, f *folder) *client {
			c := s.idles(t, f)
			f.add(t, 2)
			f.expunge(t, "3")
			c.await(f.truth(t))
			c.view = f.truth(t)
			return c
		}, during: func(f *folder, t testing.TB) { f.expunge(t, "1,6") }, after: pushed},
		{name: "2 IDLE that was told of the first message's expunge", before: func(t *testing.T, f *folder) *client {
			c := s.selects(t, f)
			f.expunge(t, "1")
			c.idle() // the frontend checks on a second connection that the mailbox has not left
			c.await(f.truth(t))
			return c
		}, after: pushed},
		{name: "3 quiet session", before: func(t *testing.T, f *folder) *client {
			c := s.selects(t, f)
			f.expunge(t, "5")
			return c
		}, after: func(t *testing.T, f *folder, c *client) {
			want(t, c.ok(`LIST "" INBOX`)+c.ok("STATUS INBOX (MESSAGES)"), "no EXPUNGE")
			want(t, s.ctl(t, "f1", "session", "list"), f.name()+" (detached)")
			verified(t, f, c)
		}},
		{name: "4 UID commands, pipelined", after: func(t *testing.T, f *folder, c *client) {
			c.send(`UID STORE 5 +FLAGS (\Draft)`, "UID SEARCH UID 3:5 LARGER 1", "UID COPY 3 "+f.name())
			for range 3 {
				want(t, c.result(), "OK")
			}
			want(t, strings.Join(c.seen, "\n"), "* SEARCH 3 5")
			verified(t, f, c)
		}},
		{name: "4 by number", during: func(f *folder, t testing.TB) { f.add(t, 1) }, after: func(t *testing.T, f *folder, c *client) {
			c.view[2].flags, c.view[3].flags = "meant", "too" // a client that uses SILENT has changed its own copy
			c.send(`STORE 3 +FLAGS.SILENT (meant)`, `UID STORE 4 flags.silent (too)`)
			want(t, c.result()+c.result(), "OK", "no NO", "no BAD")
			verified(t, f, c)
			want(t, fmt.Sprint(c.view), "{3 meant} {4 too}")
		}},
		{name: "5 by number after an expunge", after: func(t *testing.T, f *folder, c *client) {
			c.send(`STORE 3 +FLAGS (meant)`)
			c.wantClosed("[UNAVAILABLE]")
			want(t, fmt.Sprint(f.truth(t)), "no meant")
		}},
		{name: "6 EXAMINE", before: func(t *testing.T, f *folder) *client { return s.login(t, owner).open("EXAMINE", f.name()) },
			after: func(t *testing.T, f *folder, c *client) {
				want(t, c.do(`UID STORE 3 +FLAGS (\Seen)`), "NO")
				verified(t, f, c)
			}},
		{name: "6 SELECT", before: deleted, after: func(t *testing.T, f *folder, c *client) {
			if got := c.ok("SELECT INBOX"); strings.Count(got, "[CLOSED]") != 1 || !hasLast(t, f) {
				t.Errorf("%v after:\n%s", f.truth(t), got)
			}
		}},
		{name: "6 UNSELECT", before: deleted, after: func(t *testing.T, f *folder, c *client) {
			if got := c.ok("UNSELECT"); got != "" || !hasLast(t, f) {
				t.Errorf("%v after:\n%s", f.truth(t), got)
			}
		}},
		{name: "6 CLOSE", before: deleted, after: func(t *testing.T, f *folder, c *client) {
			if got := c.ok("CLOSE"); got != "" || hasLast(t, f) {
				t.Errorf("%v after:\n%s", f.truth(t), got)
			}
		}},
		{name: "7 8 large folder", messages: 300, during: flagOldest, after: onlyChanged},
		{name: "7 8 large folder with CONDSTORE", messages: 300, before: enabled("CONDSTORE"), during: flagOldest, after: onlyChanged},
		{name: "7 empty folder", messages: -1, before: s.idles, during: func(f *folder, t testing.TB) { f.add(t, 2) }, after: pushed},
		{name: "7 emptied folder", before: s.idles, during: func(f *folder, t testing.TB) { f.expunge(t, "1:5") }, after: pushed},
		{name: "7 folder emptied earlier, with QRESYNC", before: func(t *testing.T, f *folder) *client {
			c := enabled("QRESYNC")(t, f)
			f.expunge(t, "1:5")
			verified(t, f, c)
			return c
		}, during: func(f *folder, t testing.TB) { f.add(t, 2) }, after: verified},
		{name: "7 shared folder", before: func(t *testing.T, f *folder) *client { return s.login(t, "reader").open("SELECT", f.shared()) },
			during: func(f *folder, t testing.TB) {
				f.churn(t)
				other := dial(t.(*testing.T), s.nodes[s.at].Addr(cyrus.IMAPPort), "reader", false)
				other.open("SELECT", f.shared()).ok(`UID STORE 3 +FLAGS (\Seen)`)
			}, after: func(t *testing.T, f *folder, c *client) {
				truth := f.truth(t)
				truth[1].flags = `\Seen`
				c.verify(truth)
			}},
		{name: "passthrough", before: func(t *testing.T, f *folder) *client {
			return dial(t, s.Addr("f2", "imap"), "stranger", false).open("SELECT", f.shared())
		}, after: verified},
		{name: "UTF8=ACCEPT", before: s.utf8Name("UTF8=ACCEPT"), during: utf8Churn, after: utf8Verified},
		{name: "IMAP4rev2", before: s.utf8Name("IMAP4rev2"), during: utf8Churn, after: utf8Verified},
	})
}

// utf8Name selects a subfolder by a decomposed name, if the frontend offers the extension.
func (s *site) utf8Name(extension string) func(*testing.T, *folder) *client {
	return func(t *testing.T, f *folder) *client {
		s.change(t, "CREATE "+f.name()+".&AOk-", "SELECT "+f.name(), "COPY 1:5 "+f.name()+".&AOk-")
		c := s.login(t, owner)
		if !strings.Contains(c.ok("ENABLE %s", extension), extension) {
			return nil
		}
		c.ok("SELECT \"%s.e\u0301\"", f.name())
		c.ok("UID FETCH 1:* (FLAGS)")
		return c
	}
}

func utf8Churn(f *folder, t testing.TB) { (&folder{f.s, f.base + ".&AOk-"}).churn(t) }

func utf8Verified(t *testing.T, f *folder, c *client) {
	want(t, c.ok("NOOP"), "no * LIST")
	c.verify((&folder{f.s, f.base + ".&AOk-"}).truth(t))
}

// Case 9: clients that work without a pause see neither NO nor BYE.
func (s *site) testBusyClients(t *testing.T) {
	var stop atomic.Bool
	var work sync.WaitGroup
	var folders []*folder
	var clients []*client
	for _, commands := range [][]string{
		{"FETCH 1:5 (UID FLAGS)", `STORE 2 +FLAGS (\Seen)`, "SEARCH SEEN", `STORE 2 -FLAGS (\Seen)`},
		{"UID FETCH 1:* (FLAGS)", "NOOP", "STATUS INBOX (MESSAGES)", `LIST "" INBOX RETURN (STATUS (UNSEEN))`},
		{"COPY 1 FOLDER", `STORE 6 +FLAGS (\Deleted)`, "EXPUNGE"},
	} {
		f := s.folder(t, 5)
		c := s.selects(t, f)
		folders, clients = append(folders, f), append(clients, c)
		work.Go(func() {
			for !stop.Load() {
				for _, command := range commands {
					if got := c.do("%s", strings.Replace(command, "FOLDER", f.name(), 1)); !strings.HasPrefix(got, "OK") {
						t.Errorf("%s: %s, after %q", command, got, c.seen)
						return
					}
				}
			}
		})
	}
	defer work.Wait()
	defer stop.Store(true)
	for range harness.Repeat(2, 20) {
		s.move(t)
	}
	stop.Store(true)
	if work.Wait(); !t.Failed() {
		for i, c := range clients {
			verified(t, folders[i], c)
		}
	}
}

// Case 10: during an outage only the commands wait that need the mailbox, and afterwards all sessions resume.
func (s *site) testOutage(t *testing.T) {
	f := s.folder(t, 5)
	crowd := make([]*client, harness.Repeat(30, 300))
	for i := range crowd {
		crowd[i] = s.idles(t, f)
	}
	waiter := s.selects(t, f)
	impatient := dial(t, s.Addr("f2", "imap"), owner, false).open("SELECT", f.name())
	impatient.idle()
	s.awaitSnapshots(t, f)
	s.closeRelays() // so that connections are refused
	s.nodes[s.at].Kill()
	until(t, "the detachment", func() bool { return strings.Count(s.ctl(t, "f1", "session", "list"), "(detached)") == len(crowd)+1 })

	waiter.send("UID FETCH 1 (FLAGS)")
	want(t, crowd[0].done(), "OK")
	want(t, crowd[0].ok(`LIST "" INBOX`), "INBOX")
	crowd[0].idle()
	impatient.wantClosed("[UNAVAILABLE]") // imap.resume_for
	if n := s.count(t, "f2", "closed", "timeout"); n != 1 {
		t.Errorf("%v sessions have timed out", n)
	}

	s.start(t)
	f.churn(t)
	s.listen(t)
	began := time.Now()
	want(t, waiter.result(), "OK")
	t.Logf("a waiting command was served %v after the backend returned", time.Since(began))
	truth := f.truth(t)
	for _, c := range crowd {
		c.await(truth)
	}
}

// Case 12: a short session causes no extra backend command.
func (s *site) testShortSession(t *testing.T) {
	f := s.folder(t, 5)
	var mu sync.Mutex
	var commands []string
	links := make(map[int]bool)
	s.watch(t, func(l dialogue.Line) dialogue.Fate {
		mu.Lock()
		defer mu.Unlock()
		if links[l.Conn] = links[l.Conn] || strings.Contains(l.Text, f.base); l.Client && links[l.Conn] {
			commands = append(commands, strings.Fields(l.Text)[1])
		}
		return dialogue.Pass
	})
	c := s.login(t, owner)
	c.ok("STATUS INBOX (MESSAGES)") // the login at the backend takes the longest
	c.send("SELECT "+f.name(), "UID FETCH 1:* (FLAGS)", "LOGOUT")
	for range 3 {
		want(t, c.result(), "OK")
	}
	s.awaitSnapshots(t, func() *folder { other := s.folder(t, 1); s.selects(t, other); return other }()) // which was due later
	mu.Lock()
	defer mu.Unlock()
	// The connection ends with LOGOUT if earlier cases have filled the user's places in the pool.
	if len(commands) < 3 || !slices.Equal(commands[:2], []string{"SELECT", "UID"}) || commands[2] != "UNSELECT" && commands[2] != "LOGOUT" {
		t.Errorf("the backend got %q", commands)
	}
}
