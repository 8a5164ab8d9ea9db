//go:build cyrus

package migration

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"murder/cluster/admin"
	"murder/test/cyrus"
)

// There and back: the backends are led over one after the other, ours decides, old decides again, users move both ways in
// each phase, the backends are led back, and each pushes its list. That last step destroys mail where a map has missed a move.
func TestThereAndBack(t *testing.T) {
	s := begin(t, Options{})
	s.follow()
	s.goOn()
	for _, b := range s.Names() {
		s.lead(true, b)
		s.goOn()
	}
	movers := s.movers("a", 4)
	s.move(s.movers("b", 2))
	s.check()
	s.migrate("takeover")
	s.goOn()
	s.move(movers)
	s.goOn()
	s.migrate("rollback")
	s.move(s.movers("c", 2))
	s.goOn()
	s.lead(false)
	s.goOn()
	s.rest()
	s.push(s.Backends()...)
	s.judge()
}

// Users who have moved while ours decided are at their new homes whatever the order in which the backends push.
func TestPushInEveryOrder(t *testing.T) {
	whole(t)
	s := prepare(t, Options{})
	s.follow()
	s.lasted = true // all six loads together
	all := s.Backends()
	for i, order := range [][]int{{0, 1, 2}, {0, 2, 1}, {1, 0, 2}, {1, 2, 0}, {2, 0, 1}, {2, 1, 0}} {
		s.lead(true)
		s.Load = s.Begin()
		s.goOn()
		movers := s.movers(fmt.Sprintf("o%d", i), 10)
		s.migrate("takeover")
		s.move(movers)
		s.migrate("rollback")
		s.lead(false)
		s.goOn()
		s.Rest() // Cyrus: a push straight to its master stops at a name that changes meanwhile
		t.Logf("the backends push in the order %v", order)
		s.push(all[order[0]], all[order[1]], all[order[2]])
		s.judge()
	}
}

// mover is a user with folders and mail who is moved between two backends.
type mover struct {
	user     string
	from, to *cyrus.Node
}

// movers makes users on both of the first two backends.
func (s *story) movers(name string, count int) []mover {
	s.t.Helper()
	all := s.Backends()
	var movers []mover
	for i := range count {
		m := mover{fmt.Sprintf("%sm%d", name, i), all[i%2], all[1-i%2]}
		c := s.client(s.Admin(), m.from.Name, m.from.Addr(cyrus.IMAPPort))
		for _, name := range []string{m.user, m.user + ".one", m.user + ".two"} {
			c.do(change, "CREATE user.%s", name)
		}
		c.leave()
		for _, f := range s.frontends {
			s.mail(f, m.user)
		}
		movers = append(movers, m)
	}
	return movers
}

// move moves them by XFER; mail comes in at once.
func (s *story) move(movers []mover) {
	s.t.Helper()
	for _, m := range movers {
		c := s.client(s.Admin(), m.from.Name, m.from.Addr(cyrus.IMAPPort))
		if c.login() {
			c.conn.Patience = 10 * time.Minute // Cyrus: hundreds of folders are one command
		}
		c.do(change, "XFER user.%s %s", m.user, m.to.Server)
		c.leave()
		for _, f := range s.frontends {
			s.mail(f, m.user)
		}
	}
}

// push runs ctl_mboxlist -m on some backends, in their order.
func (s *story) push(backends ...*cyrus.Node) {
	s.t.Helper()
	for _, n := range backends {
		if out, err := n.Exec("ctl_mboxlist", "-m"); err != nil || out != "" {
			s.t.Errorf("ctl_mboxlist -m on %s: %v\n%s", n.Name, err, out)
		}
	}
}

// Ours and old take turns to decide, and nobody notices.
func TestTakingTurns(t *testing.T) {
	whole(t)
	s := begin(t, Options{})
	s.follow()
	s.lead(true)
	s.goOn()
	var turns []admin.MigrationStatus
	for range 20 {
		for _, do := range []string{admin.MigrateTakeover, admin.MigrateRollback} {
			answer := s.migrate(do)
			if answer.Held > time.Second {
				t.Errorf("%s let writes wait for %s", do, answer.Held)
			}
			turns = append(turns, answer.Status)
			s.breathe()
		}
	}
	s.judge()
	s.oneDecided(turns)
	if first, last := turns[0], turns[len(turns)-1]; first.Leader == last.Leader && direct(first) != direct(last) {
		t.Errorf("%d echoes were taken for direct writes", direct(last)-direct(first))
	}
}

// direct is how many writes backends have sent to old themselves, since the leader leads.
func direct(m admin.MigrationStatus) (n uint64) {
	for _, b := range m.Backends {
		n += b.Direct.Count
	}
	return n
}

// oneDecided reads what is remembered of all names: what old has decided belongs to no session of ours.
func (s *story) oneDecided(turns []admin.MigrationStatus) {
	t := s.t
	t.Helper()
	rows, err := s.Rows(s.Cluster.Addr("c1", "mupdate"))
	if err != nil {
		t.Fatal(err)
	}
	node, err := s.Cluster.Admin("c1")
	if err != nil {
		t.Fatal(err)
	}
	defer node.Close()
	decided := map[string]int{}
	for name := range rows {
		events, err := admin.GetHistory.At(name).Do(t.Context(), node)
		if err != nil {
			t.Fatal(err)
		}
		for _, e := range events {
			phase := admin.PhaseFollow
			for _, turn := range turns {
				if turn.Index < e.Index {
					phase = turn.Phase
				}
			}
			if decided[phase]++; (e.Session == "") != (phase == admin.PhaseFollow) {
				t.Errorf("in %s the other has decided: %+v", phase, e)
			}
		}
	}
	if t.Logf("events: %v", decided); decided[admin.PhaseFollow] == 0 || decided[admin.PhaseLead] == 0 {
		t.Error("one of the two has decided nothing")
	}
}

// A backend that still writes to old stands against the takeover, and is named.
func TestTakeoverNamesWhoWritesToOld(t *testing.T) {
	whole(t)
	s := begin(t, Options{})
	s.follow()
	s.lead(true, "be1", "be3")
	s.goOn()
	s.await("direct writes", func(m admin.MigrationStatus) bool {
		for _, b := range m.Backends {
			if b.Server == s.Node("be2").Server {
				return b.Direct.Count > 0
			}
		}
		return false
	})
	s.refused(s.Node("be2").Server, "takeover")
	s.rest()
	s.countsWrites("be1", "be2")
	s.lead(true)
	s.migrate("takeover")
	s.judge()
}

// countsWrites makes as many mailboxes on a backend that writes to ours as on one that writes to old, and compares what
// the status counts for both.
func (s *story) countsWrites(ours, old string) {
	s.t.Helper()
	count := func() (through, direct uint64, rest [2]uint64) {
		m, err := s.Migration(s.t.Context())
		if err != nil {
			s.t.Fatal(err)
		}
		for _, b := range m.Backends {
			switch b.Server {
			case s.Node(ours).Server:
				through, rest[0] = b.Through.Count, b.Direct.Count
			case s.Node(old).Server:
				direct, rest[1] = b.Direct.Count, b.Through.Count
			}
		}
		return through, direct, rest
	}
	through, direct, rest := count()
	const mailboxes = 40
	for _, name := range []string{ours, old} {
		c := s.client(s.Admin(), name, s.Node(name).Addr(cyrus.IMAPPort))
		for i := range mailboxes {
			c.do(change, "CREATE user.counted%s%d", name, i)
		}
		c.leave()
	}
	s.await("as many direct writes as others", func(admin.MigrationStatus) bool {
		t, d, r := count()
		return t-through >= mailboxes && t-through == d-direct && r == rest
	})
}

// A user with many folders moves while ours takes over.
func TestTakeoverDuringMove(t *testing.T) {
	whole(t)
	s := begin(t, Options{})
	s.follow()
	s.lead(true)
	m := s.movers("big", 1)
	c := s.client(s.Admin(), "be1", m[0].from.Addr(cyrus.IMAPPort))
	for i := range 200 {
		c.do(change, "CREATE user.%s.f%d", m[0].user, i)
	}
	c.leave()
	s.check()
	moved := make(chan struct{})
	go func() {
		defer close(moved)
		s.move(m)
	}()
	s.migrate("takeover")
	select {
	case <-moved:
		t.Error("all had moved before ours took over")
	default:
	}
	<-moved
	s.goOn()
	rows, err := s.Rows(s.Cluster.Addr("f1", "mupdate"))
	if err != nil {
		t.Fatal(err)
	}
	folders := 0
	for name, row := range rows {
		if !strings.HasPrefix(name, "user."+m[0].user) {
			continue
		}
		folders++
		if server, _, _ := strings.Cut(row.Location, "!"); row.Kind != "MAILBOX" || server != m[0].to.Server {
			t.Errorf("after the move: %+v", row)
		}
	}
	if folders != 203 {
		t.Errorf("%d folders have moved, of 203", folders)
	}
	s.judge()
}

// Folders with children are renamed while the phase changes twice; each name exists once.
func TestRenamesWhileThePhaseChanges(t *testing.T) {
	whole(t)
	s := begin(t, Options{})
	s.follow()
	s.lead(true)
	m := s.movers("tree", 1)[0]
	renamed := make(chan struct{})
	const renames = 500 // of a folder with a child
	c := s.client(s.Admin(), m.from.Name, m.from.Addr(cyrus.IMAPPort))
	c.do(change, "CREATE user.%s.r0", m.user)
	c.do(change, "CREATE user.%s.r0.child", m.user)
	s.check()
	go func() {
		defer close(renamed)
		for i := range renames {
			c.do(change, "RENAME user.%s.r%d user.%s.r%d", m.user, i, m.user, i+1)
		}
	}()
	s.migrate("takeover")
	s.migrate("rollback")
	select {
	case <-renamed:
		t.Error("all were renamed before old decided again")
	default:
	}
	<-renamed
	s.rest()
	rows, err := s.Rows(s.Cluster.Addr("f1", "mupdate"))
	if err != nil {
		t.Fatal(err)
	}
	var names []string
	for name := range rows {
		if strings.HasPrefix(name, "user."+m.user+".r") {
			names = append(names, name)
		}
	}
	if len(names) != 2 {
		t.Errorf("a folder with one child, renamed %d times, is now %q", renames, names)
	}
	s.judge()
}
