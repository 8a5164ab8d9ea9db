//go:build cyrus

package migration

import (
	"context"
	"errors"
	"regexp"
	"testing"
	"time"

	"murder/cluster/admin"
	"murder/test/cyrus"
)

// The operator's terminal dies at every moment of every command. One of the two phases holds, nobody is refused meanwhile, and
// the command ends well when he repeats it.
func TestTerminalDies(t *testing.T) {
	whole(t)
	s := begin(t, Options{})
	s.killTerminals(admin.MigrateFollow, admin.PhaseNone, admin.PhaseFollow)
	s.killTerminals(admin.MigrateAbort, admin.PhaseFollow, admin.PhaseNone)
	s.follow()
	s.lead(true)
	s.check()
	for range 3 {
		s.killTerminals(admin.MigrateTakeover, admin.PhaseFollow, admin.PhaseLead)
		s.killTerminals(admin.MigrateRollback, admin.PhaseLead, admin.PhaseFollow)
	}
	s.judge()
}

// killTerminals kills a command ever later, until it has changed the phase, and then lets it run to its end.
func (s *story) killTerminals(do, from, to string) {
	s.t.Helper()
	for killed, after := 1, 5*time.Millisecond; ; killed, after = killed+1, after*5/4 {
		ctx, kill := context.WithTimeout(s.t.Context(), after)
		_, err := s.Migrate(ctx, do)
		kill()
		m := s.await("a phase", func(m admin.MigrationStatus) bool { return m.Phase == from || m.Phase == to })
		if m.Phase == to {
			s.t.Logf("%s is done at try %d, which had %s (%v)", do, killed, after.Round(time.Millisecond), errors.Unwrap(err))
			break
		}
		if after > patience {
			s.t.Fatalf("%s: %v", do, err)
		}
	}
	s.breathe()
	s.migrate(do)
}

// What is not this murder's master is not followed, each for its own reason, and nothing is written. Then the right one is.
func TestWrongMasters(t *testing.T) {
	whole(t)
	s := begin(t, Options{Flags: []string{"--mupdate-backend", "be1:labpass=be1.rig.test"}}) // as config import --backend has it
	other := cyrus.Start(t, cyrus.Options{Backends: 1, Master: true, Domain: "other.test"})
	s.create(other.Node("be1"), "user.stranger")
	configure := func(master, password string) {
		t.Helper()
		s.line.Lead(master)
		s.file("old.password", password)
		for _, id := range s.Cluster.Coordinators() {
			if err := errors.Join(s.Cluster.Stop(id), s.Cluster.Start(id)); err != nil {
				t.Fatal(err)
			}
		}
	}
	old := s.Old.Addr(cyrus.MupdatePort)
	for _, c := range []struct{ master, password, want string }{
		{old, "wrong", "refuses the login of " + s.Admin()},
		{s.Node("be1").Addr(cyrus.IMAPPort), s.Password(), "is not a MUPDATE server"},
		{s.Node("fe1").Addr(cyrus.MupdatePort), s.Password(), "is not a master but follows"},
		{other.Node("mupdate").Addr(cyrus.MupdatePort), s.Password(), "master of another Murder"},
	} {
		configure(c.master, c.password)
		s.refused(c.want, "follow")
		s.await("an empty map", func(m admin.MigrationStatus) bool { return m.Rows == 0 })
	}
	writes := regexp.MustCompile(`^\S+ (RESERVE|ACTIVATE|DEACTIVATE|DELETE) `)
	for _, l := range s.line.Take() {
		if l.Client && writes.MatchString(l.Text) {
			t.Errorf("a wrong master was written to: %s", l)
		}
	}
	configure(old, s.Password())
	s.follow()
	s.judge()
}
