//go:build cyrus

package migration

import (
	"errors"
	"os/exec"
	"slices"
	"testing"
	"time"

	"murder/cluster/admin"
)

// Our leader is killed again and again while mail comes in through our frontend: it knows whose mailbox there is.
func TestMailWhileLeadersDie(t *testing.T) {
	s := inPhase(t, admin.PhaseFollow, beginAtOurs)
	for range 10 {
		s.killLeader()
		s.breathe()
	}
	s.judge()
}

// Our leader is killed again and again, in each phase: backends find another one, and wait.
func TestLeaderDies(t *testing.T) {
	inBothPhases(t, beginAtTheirs, func(s *story, phase string) {
		for range 10 {
			s.killLeader()
			s.breathe()
		}
		limit := map[string]time.Duration{admin.PhaseFollow: 3 * time.Second, admin.PhaseLead: 2 * time.Second}[phase]
		for _, e := range s.where(func(e Event) bool { return e.kind == change && !e.good && e.Took > limit }) {
			s.t.Errorf("refused after more than %s: %s", limit, e)
		}
		s.judge()
	})
}

// killLeader kills the leader, and starts it again when there is another.
func (s *story) killLeader() {
	s.t.Helper()
	id := s.leader()
	killed := time.Now()
	s.kill(id)
	next := s.leader()
	s.t.Logf("%s leads %s after the death of %s", next, time.Since(killed).Round(time.Millisecond), id)
	if err := s.Cluster.Start(id); err != nil {
		s.t.Fatal(err)
	}
}

// leader waits until one of our nodes leads.
func (s *story) leader() string {
	s.t.Helper()
	id, err := s.Cluster.Leader(s.t.Context())
	if err != nil {
		s.t.Fatal(err)
	}
	return id
}

// kill kills one of our nodes. Cyrus: a change whose connection to the MUPDATE server is cut is refused. No other is.
func (s *story) kill(id string) {
	s.t.Helper()
	killed := time.Now()
	if err := s.Cluster.Kill(id); err != nil {
		s.t.Fatal(err)
	}
	s.excuse(killed)
}

// Our leader is killed in the middle of a takeover and of a rollback: either phase holds, and the command repeated ends
// well.
func TestLeaderDiesInTheMiddle(t *testing.T) {
	s := inPhase(t, admin.PhaseFollow, beginAtTheirs)
	const steps = 10
	took := map[string]time.Duration{}
	for i := range steps + 1 {
		for _, do := range []struct{ command, from, to string }{
			{admin.MigrateTakeover, admin.PhaseFollow, admin.PhaseLead}, {admin.MigrateRollback, admin.PhaseLead, admin.PhaseFollow},
		} {
			if do.from == admin.PhaseFollow {
				s.check() // a new leader looks on for a while before it takes over
			}
			if i == 0 { // shows how long it takes
				began := time.Now()
				s.migrate(do.command)
				took[do.command] = time.Since(began)
				continue
			}
			id, done := s.leader(), make(chan error, 1)
			go func() {
				_, err := s.Migrate(t.Context(), do.command)
				done <- err
			}()
			after := took[do.command] * time.Duration(i) / steps
			time.Sleep(after) // another step each time
			s.kill(id)
			first := <-done
			m := s.await("a phase", func(m admin.MigrationStatus) bool { return m.Phase == do.from || m.Phase == do.to })
			t.Logf("%s, its leader killed after %s: %s (%v)", do.command, after.Round(time.Millisecond), m.Phase, first)
			if err := s.Cluster.Start(id); err != nil {
				t.Fatal(err)
			}
			if m.Phase != do.to {
				s.migrate(do.command)
			}
		}
	}
	s.judge()
}

// Most of our coordinators are gone: the name leads back to old, which is current. When they are back, old's map counts.
func TestNoMajority(t *testing.T) {
	inBothPhases(t, beginAtTheirs, func(s *story, phase string) {
		gone := time.Now()
		for _, id := range []string{"c1", "c2"} {
			if err := s.Cluster.Kill(id); err != nil {
				s.t.Fatal(err)
			}
		}
		time.Sleep(5 * time.Second) // until somebody has seen it
		s.lead(false)
		s.excuse(gone)
		var exit *exec.ExitError
		if _, err := s.Cluster.Murderctl(s.t.Context(), "c3", "migrate", "check"); !errors.As(err, &exit) || exit.ExitCode() != 2 {
			s.t.Errorf("a check that nobody can answer: %v", err)
		}
		if err := s.Cluster.StartAll([]string{"c1", "c2"}); err != nil {
			s.t.Fatal(err)
		}
		if phase == admin.PhaseLead {
			s.migrate("rollback", "--accept-old")
		}
		s.goOn()
		s.judge()
	})
}

// Our leader stands still until another leads, and wakes up with writes that have been made and undone since. None of them
// reaches old.
func TestLeaderHangs(t *testing.T) {
	inBothPhases(t, beginAtTheirs, func(s *story, _ string) {
		for range 5 {
			id := s.leader()
			others := slices.DeleteFunc(s.Cluster.Coordinators(), func(c string) bool { return c == id })
			// Cyrus: a backend that is connected waits, and tries no other address.
			if err := s.LeadTo(others, s.Names()...); err != nil {
				s.t.Fatal(err)
			}
			s.breathe()
			if err := s.Cluster.Pause(id); err != nil {
				s.t.Fatal(err)
			}
			err := s.GoOn(40, 0)
			if err := errors.Join(err, s.Cluster.Resume(id)); err != nil {
				s.t.Fatal(err)
			}
			s.breathe()
		}
		s.compareBackends()
		s.judge()
	})
}
