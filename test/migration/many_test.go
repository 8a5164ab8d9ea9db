//go:build cyrus

package migration

import (
	"fmt"
	"strings"
	"sync"
	"testing"

	"murder/cluster/admin"
	"murder/test/kit/mupdateline"
)

// makeMany sends changes through ours as fast as it takes them: each of several backends' sessions makes mailboxes, and
// deletes every fourth.
func (s *story) makeMany(name string, changes int) {
	s.t.Helper()
	const sessions = 16
	var all sync.WaitGroup
	for i := range sessions {
		at := s.Cluster.Coordinators()[i%3]
		server := s.Backends()[i%len(s.Backends())].Server
		all.Go(func() {
			c, err := mupdateline.Login(s.Cluster.Addr(at, "mupdate"), s.Admin(), s.Password())
			if err != nil {
				s.t.Error(err)
				return
			}
			defer c.Close()
			for n := range changes / sessions {
				mailbox := fmt.Sprintf("user.%s%d.%d", name, i, n-n/4)
				if n%4 == 3 {
					_, err = c.Do("DELETE", fmt.Sprintf("user.%s%d.%d", name, i, n-n/4-1))
				} else {
					_, err = c.Do("ACTIVATE", mailbox, server+"!default", name+"\tlrswipkxtecda\t")
				}
				if err != nil {
					s.t.Error(err)
					return
				}
			}
		})
	}
	all.Wait()
}

// Old is dead for half of many changes, and is to decide again at once when it is back: it is told everything first.
func TestRollbackAfterManyChanges(t *testing.T) {
	s := inPhase(t, admin.PhaseLead, beginAtOurs)
	const changes = 100_000 // a week of a large site
	s.makeMany("alive", changes/2)
	s.Old.Kill()
	s.makeMany("dead", changes/2)
	if err := s.Old.Start(); err != nil {
		t.Fatal(err)
	}
	// What is owed is known when old's map has been looked at.
	s.await("the stream of old", func(m admin.MigrationStatus) bool { return m.Stream == admin.StreamFollowing })
	// A command that is broken off goes on where it was when it is said again.
	said := ""
	for owed := changes; ; {
		answer, err := s.Migrate(t.Context(), "rollback")
		said += strings.Join(answer.Plan, "\n") + fmt.Sprint(err)
		if err == nil {
			break
		}
		left := s.await("a status", func(admin.MigrationStatus) bool { return true }).Owed
		t.Logf("%d names are owed still", left)
		if left >= owed {
			t.Fatal(err)
		}
		owed = left
	}
	if !strings.Contains(said, "changes that it has missed") {
		t.Errorf("the plan does not say how much old has missed: %s", said)
	}
	s.judge()
}

// Two backends in turn make and delete one name through ours. Old is told each once, and no echo passes for a stranger.
func TestOneNameTenThousandTimes(t *testing.T) {
	s := inPhase(t, admin.PhaseLead, beginAtOurs)
	direct := func() (n uint64) {
		for _, b := range s.await("a status", func(admin.MigrationStatus) bool { return true }).Backends {
			n += b.Direct.Count
		}
		return n
	}
	before := direct()
	s.line.Take()
	const turns = 10_000
	var sessions [2]*mupdateline.Conn
	for i := range sessions {
		c, err := mupdateline.Login(s.Cluster.Addr([]string{"c1", "c2"}[i], "mupdate"), s.Admin(), s.Password())
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		sessions[i] = c
	}
	for i := range turns {
		c, server := sessions[i%2], s.Backends()[i%2].Server
		_, err := c.Do("ACTIVATE", "user.turns", server+"!default", "turns\tlrswipkxtecda\t")
		if err == nil {
			_, err = c.Do("DELETE", "user.turns")
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	if after := direct(); after != before {
		t.Errorf("%d echoes were taken for direct writes", after-before)
	}
	told := map[string]int{}
	for _, l := range s.line.Take() {
		if f := strings.Fields(l.Text); l.Client && len(f) > 1 && strings.Contains(l.Text, "user.turns") {
			told[f[1]]++
		}
	}
	t.Logf("old was told %v", told)
	if told["ACTIVATE"] == 0 || told["ACTIVATE"] > turns || told["DELETE"] > turns {
		t.Errorf("old was told none of %d changes of each kind, or some twice", turns)
	}
	s.judge()
}
