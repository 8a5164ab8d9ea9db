//go:build cyrus

package migration

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"murder/cluster/admin"
	"murder/test/cyrus"
	"murder/test/kit/mupdateline"
)

// Old is followed under load: a change is here within a quarter of a second.
func TestFollow(t *testing.T) {
	whole(t)
	s := begin(t, Options{})
	s.follow()
	ours, bare := s.lateness()
	t.Logf("late after old's answer: p50 %s, p99 %s, at most %s; who asks old for changes every 100 ms: %s, %s, %s",
		ours[len(ours)/2], ours[len(ours)*99/100], ours[len(ours)-1], bare[len(bare)/2], bare[len(bare)*99/100], bare[len(bare)-1])
	// A busy machine makes old late, too.
	if p99, limit := ours[len(ours)*99/100], max(250*time.Millisecond, 2*bare[len(bare)*99/100]); p99 > limit {
		t.Errorf("one change of a hundred is later than %s, by %s", limit, p99)
	}
	s.judge()
}

// lateness writes names at old for a while, and measures how long each takes from old's answer to whoever follows ours,
// and to a bare client of old that asks for changes every 100 ms. Both lists are sorted.
func (s *story) lateness() (ours, bare []time.Duration) {
	t := s.t
	t.Helper()
	open := func(addr string) *mupdateline.Conn {
		c, err := mupdateline.Login(addr, s.Admin(), s.Password())
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { c.Close() })
		return c
	}
	const last = "user.late.last"
	follow := func(c *mupdateline.Conn, seen map[string]time.Time) error {
		for {
			row, err := c.Next()
			if err != nil {
				return err
			}
			if row.Result() {
				return nil // of a NOOP
			}
			if _, known := seen[row.Name]; !known {
				seen[row.Name] = time.Now()
			}
			if row.Name == last {
				return nil
			}
		}
	}
	old := s.Old.Addr(cyrus.MupdatePort)
	here, there := open(s.Cluster.Addr("c1", "mupdate")), open(old)
	for _, c := range []*mupdateline.Conn{here, there} {
		if _, err := c.Do("UPDATE"); err != nil {
			t.Fatal(err)
		}
	}
	var both sync.WaitGroup
	seenHere, seenThere := map[string]time.Time{}, map[string]time.Time{}
	both.Go(func() {
		if err := follow(here, seenHere); err != nil {
			t.Error(err)
		}
	})
	both.Go(func() {
		for ; seenThere[last].IsZero(); time.Sleep(100 * time.Millisecond) {
			_, err := there.Send("NOOP")
			if err == nil {
				err = follow(there, seenThere)
			}
			if err != nil {
				t.Error(err)
				return
			}
		}
	})
	writer, answered := open(old), map[string]time.Time{}
	write := func(name string) {
		if _, err := writer.Do("ACTIVATE", name, s.Node("be1").Server+"!default", "late\tlrs\t"); err != nil {
			t.Fatal(err)
		}
		answered[name] = time.Now()
	}
	for end, i := time.Now().Add(lasting), 0; time.Now().Before(end); i++ {
		write(fmt.Sprintf("user.late.n%d", i))
		time.Sleep(time.Duration(30+i%7*10) * time.Millisecond) // in step with nobody
	}
	write(last)
	both.Wait()
	for name, at := range answered {
		if seenHere[name].IsZero() || seenThere[name].IsZero() {
			t.Errorf("%s was not told by both", name)
		}
		ours, bare = append(ours, max(0, seenHere[name].Sub(at))), append(bare, max(0, seenThere[name].Sub(at)))
	}
	slices.Sort(ours)
	slices.Sort(bare)
	return ours, bare
}

// Backends are led over by imapd.conf. Sessions that were open go on writing to old until they end; the status says so.
func TestLedOverByConfiguration(t *testing.T) {
	whole(t)
	s := begin(t, Options{}) // its administrators stay signed on and write every second
	s.follow()
	host := s.Cluster.Addr("c1", "mupdate")
	for _, n := range s.Backends() {
		if err := n.SetMupdate(host); err != nil {
			t.Fatal(err)
		}
		reloaded := time.Now()
		if err := n.Reload(); err != nil {
			t.Fatal(err)
		}
		s.breathe()
		s.excuseInterrupted(n, reloaded)
		s.goOn()
	}
	for _, n := range s.Backends() {
		direct := func(m admin.MigrationStatus) uint64 {
			for _, b := range m.Backends {
				if b.Server == n.Server {
					return b.Direct.Count
				}
			}
			return 0
		}
		before := direct(s.await("a status", func(admin.MigrationStatus) bool { return true }))
		s.await("direct writes of "+n.Server, func(m admin.MigrationStatus) bool { return direct(m) > before })
	}
	s.refused("be1", "takeover")
	s.rest() // ends their sessions
	s.migrate("takeover")
	s.judge()
}

// excuseInterrupted excuses as many commands since a moment as a backend says that a signal has cut short. Cyrus: SIGHUP
// reaches processes that serve, and prot_fill gives up a read that is interrupted, whoever the MUPDATE server is.
func (s *story) excuseInterrupted(n *cyrus.Node, since time.Time) {
	failed := s.where(func(e Event) bool { return e.kind != letter && !e.good && e.At.Add(e.Took).After(since) })
	for _, line := range n.Log() {
		if len(failed) > 0 && strings.Contains(line, "/imap[") && strings.Contains(line, "Interrupted system call") {
			s.t.Logf("%s: %s", failed[0], line)
			s.interrupted, failed = append(s.interrupted, failed[0]), failed[1:]
		}
	}
}

// The name of the MUPDATE server turns there and back, five times in a minute.
func TestNameTurnsOften(t *testing.T) {
	whole(t)
	s := begin(t, Options{})
	s.follow()
	for i := range 10 {
		s.lead(i%2 == 0)
		if err := s.GoOn(15, lasting/10); err != nil {
			t.Fatal(err)
		}
	}
	s.judge()
}

// Two backends, one of which writes to ours and one to old, make the same names at the same time: each name is made once.
func TestSameNamesOnBothSides(t *testing.T) {
	whole(t)
	s := begin(t, Options{})
	s.follow()
	s.lead(true, "be1")
	const names = 100
	var made, refused atomic.Int64
	var both sync.WaitGroup
	for _, n := range s.Backends()[:2] {
		c, err := n.IMAP(s.Admin())
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		both.Go(func() {
			for i := range names {
				reply, err := c.Do("CREATE user.both%d", i)
				switch {
				case err != nil:
					t.Error(err)
					return
				case reply.Status == "OK":
					made.Add(1)
				default:
					refused.Add(1)
				}
			}
		})
	}
	both.Wait()
	if made.Load() != names || refused.Load() != names {
		t.Errorf("%d made and %d refused, want %d of each", made.Load(), refused.Load(), names)
	}
	s.judge()
}

// Every backend pushes its list through ours while old decides: nothing is removed.
func TestPushWhileOldDecides(t *testing.T) {
	whole(t)
	s := begin(t, Options{})
	s.follow()
	s.lead(true)
	for range 3 {
		s.goOn()
		for _, n := range s.Backends() { // what a push would change, which it does not say itself
			if drift, err := n.Drift(); err != nil || strings.Contains(drift, "Remove Local Mailbox") {
				t.Errorf("ctl_mboxlist -mw on %s: %v\n%s", n.Name, err, drift)
			}
		}
		s.pushAmongChanges()
	}
	s.judge()
}

// pushAmongChanges pushes every backend's list while folders change there all the time: some changes are met halfway.
func (s *story) pushAmongChanges() {
	s.t.Helper()
	pushing, end := context.WithCancel(s.t.Context())
	var makers sync.WaitGroup
	for _, n := range s.Backends() {
		makers.Go(func() {
			c := s.client(s.Admin(), n.Name, n.Addr(cyrus.IMAPPort))
			defer c.leave()
			for i := 0; pushing.Err() == nil; i++ {
				user := fmt.Sprintf("user.pushed%s%dx%d", n.Name, s.changes(), i)
				c.do(change, "CREATE %s", user)
				c.do(change, "CREATE %s.new", user)
				c.do(change, "RENAME %s.new %s.kept", user, user)
				c.do(change, "SETACL %s %s lrswipkxtecda", user, s.Admin())
				c.do(change, "DELETE %s", user)
			}
		})
	}
	s.push(s.Backends()...)
	end()
	makers.Wait()
}

// Cyrus's master dies of names that it does not have. Ours does not let them through.
func TestUnknownNamesDoNotReachOld(t *testing.T) {
	whole(t)
	s := begin(t, Options{})
	s.follow()
	s.lead(true)
	before, err := s.Old.Servers("mupdate")
	if err != nil {
		t.Fatal(err)
	}
	for _, phase := range []string{admin.PhaseFollow, admin.PhaseLead} {
		if phase == admin.PhaseLead {
			s.migrate("takeover")
		}
		c, err := mupdateline.Login(s.Cluster.Addr("c2", "mupdate"), s.Admin(), s.Password())
		if err != nil {
			t.Fatal(err)
		}
		for i := range 1000 {
			if _, err := c.Do("DELETE", fmt.Sprintf("user.never%d", i)); err != nil {
				t.Fatalf("in %s: %v", phase, err)
			}
		}
		at := s.Node("be1").Server + "!default"
		c.Do("DEACTIVATE", "user.never", at)
		if _, err := c.Do("RESERVE", "user.reserved", at); err != nil {
			t.Fatalf("in %s: %v", phase, err)
		}
		c.Do("DEACTIVATE", "user.reserved", at)
		if _, err := c.Do("DELETE", "user.reserved"); err != nil {
			t.Fatalf("in %s: %v", phase, err)
		}
		c.Close()
	}
	after, err := s.Old.Servers("mupdate")
	if err != nil || !slices.Equal(before, after) {
		t.Errorf("old was process %v and is %v (%v)", before, after, err)
	}
	s.judge()
}

// Our frontend serves beside Cyrus's while old decides. Mail for a mailbox that was made this moment is refused by none of
// them.
func TestOurFrontendBesideOthers(t *testing.T) {
	whole(t)
	s := prepare(t, Options{})
	s.follow()
	all := append(s.theirs(), s.ours())
	s.Load = s.Begin(all...)
	s.goOn()
	var makers sync.WaitGroup
	for _, n := range s.Backends() {
		makers.Go(func() {
			c := s.client(s.Admin(), n.Name, n.Addr(cyrus.IMAPPort))
			defer c.leave()
			for i := range 334 {
				user := fmt.Sprintf("now%s%d", n.Name, i)
				if _, good := c.do(change, "CREATE user.%s", user); !good {
					continue
				}
				time.Sleep(10 * time.Millisecond)
				var mails sync.WaitGroup
				for _, f := range all {
					mails.Go(func() { s.mail(f, user) })
				}
				mails.Wait()
			}
		})
	}
	makers.Wait()
	s.judge()
}
