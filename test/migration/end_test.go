//go:build cyrus

package migration

import (
	"errors"
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"murder/cluster/admin"
	"murder/test/cyrus"
)

// After a rollback the site goes on with old alone, for ten minutes.
func TestOursIsSwitchedOff(t *testing.T) {
	s := inPhase(t, admin.PhaseLead, beginAtTheirs)
	s.migrate("rollback")
	s.lead(false)
	s.goOn()
	for _, id := range s.Cluster.Nodes() {
		if err := s.Cluster.Signal(id, syscall.SIGKILL); err != nil {
			t.Fatal(err)
		}
	}
	if err := s.GoOn(1000, 10*time.Minute); err != nil {
		t.Fatal(err)
	}
	var slaves []string
	for _, n := range s.Frontends() {
		slaves = append(slaves, n.Addr(cyrus.MupdatePort))
	}
	tally, err := s.End(slaves...)
	if err != nil {
		t.Fatal(err)
	}
	s.report(tally)
}

// The whole way: Cyrus's frontends follow ours one after the other, while users are at the other one. The migration does not
// end before both do. Then old is switched off.
func TestOldIsSwitchedOff(t *testing.T) {
	whole(t)
	if !alone(t) {
		return
	}
	s := prepare(t, Options{Machines: true, Named: true})
	s.follow()
	s.lead(true) // before anybody writes: the migration ends only when a day has passed without a direct write
	for i, n := range s.Frontends() {
		s.Load = s.Begin(s.theirs()[1-i])
		s.migrate("takeover")
		s.refused(n.Host+" does not follow this cluster", "finalize")
		s.turnFrontend(n)
		s.goOn()
		s.judge()
	}
	s.Load = s.Begin()
	s.migrate("finalize")
	s.Old.Kill()
	s.goOn()
	s.judgeAlone()
}

// turnFrontend lets a frontend of Cyrus follow ours, and waits until it has the map.
func (s *story) turnFrontend(n *cyrus.Node) {
	s.t.Helper()
	complete := func() int {
		return strings.Count(strings.Join(n.Log(), "\n"), "mailbox list synchronization complete")
	}
	before := complete()
	if err := errors.Join(n.SetMupdate(s.Cluster.Addr("c1", "mupdate")), n.Reload()); err != nil {
		s.t.Fatal(err)
	}
	if err := eventually(func() error {
		if complete() == before {
			return errors.New(n.Name + " has not got the map of ours")
		}
		return nil
	}); err != nil {
		s.t.Fatal(err)
	}
}

// Old becomes a slave of ours after the end, which the manual names for those who want to keep it, and later the master again.
// Users who have moved meanwhile keep their mail.
func TestOldAsAReserve(t *testing.T) {
	whole(t)
	s := prepare(t, Options{Frontends: -1})
	s.follow()
	s.lead(true) // before anybody writes: the migration ends only when a day has passed without a direct write
	s.Load = s.Begin(s.ours())
	s.goOn()
	s.migrate("takeover")
	s.migrate("finalize")
	turn := func(master string) {
		t.Helper()
		if err := errors.Join(s.Old.Stop(), s.Old.SetMupdate(master), s.Old.Start()); err != nil {
			t.Fatal(err)
		}
	}
	turn(s.Cluster.Addr("c1", "mupdate"))
	s.goOn()
	s.move(s.movers("late", 4))
	s.rest()
	if err := eventually(func() error {
		differ, _, err := s.Differences([]string{s.Cluster.Addr("f1", "mupdate")})
		if len(differ) > 0 {
			return fmt.Errorf("the slave differs: %q", differ)
		}
		return err
	}); err != nil {
		t.Fatal(err)
	}
	s.lead(false) // a slave takes no writes: it has everything when it becomes the master
	turn("")
	s.push(s.Backends()...)
	s.follow()
	s.judge()
	s.Load = s.Begin(s.ours())
	s.goOn()
	s.judge()
}
