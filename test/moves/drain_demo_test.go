//go:build !cyrus

package moves

import (
	"fmt"
	"strings"
	"testing"

	"murder/cluster/mailboxes/reconcile"
	"murder/cluster/moves/drain"
	"murder/cluster/moves/move"
	"murder/internal/mbox"
	"murder/test/kit/harness"
	"murder/test/kit/mailuser"
)

func TestPlansOnDemoBackends(t *testing.T) {
	t.Parallel()
	testPlans(t, func(t *testing.T, logins []string) *drainSite {
		t.Helper()
		return startDemoDrainSite(t, logins)
	})
}

func startDemoDrainSite(t *testing.T, logins []string, args ...string) *drainSite {
	t.Helper()
	args = append(args, "--demo-backends", "3")
	for _, name := range logins {
		args = append(args, "--user", name+":labpass")
	}
	s := newDrainSite(t, harness.Options{Args: args})
	s.servers = []mbox.Server{"b1", "b2", "b3"}
	for _, server := range s.servers {
		s.backends[server] = mailuser.Backend{IMAP: s.Addr(string(server), "imap")}
	}
	return s
}

func TestDrainDoesNotCountAnAbortingMove(t *testing.T) {
	t.Parallel()
	s := startDemoDrainSite(t, drainUsers(1))
	u := s.addUser("b1", 1)
	s.fill(u.Name, "b1", "INBOX", 100, 10_000)
	id := s.start("move", "user", u.Name, "--to", "b2", "--rate", "20000", "--by-day").ID
	s.await(id, func(move.PlanStatus) bool { return s.metric(copiedBytes) > 0 })

	s.must(s.Pause("b2")) // so that the abort cannot finish
	_, err := s.Murderctl(t.Context(), "c1", "move", "abort", fmt.Sprint(id))
	s.must(err)
	args := []string{"backend", "drain", "b1", "--to", "b3"}
	var p drain.Preview
	err = s.ctl(&p, append(args, "--yes")...)
	if err == nil || len(p.Skipped) != 1 || !strings.Contains(p.Skipped[0].Reason, "is being aborted") || p.Backends[0].Then.Users != 1 {
		t.Errorf("during the abort: %+v, %v", p, err)
	}

	s.must(s.Resume("b2"))
	s.await(id, move.PlanStatus.Finished)
	if p := s.preview(args...); p.Users != 1 {
		t.Errorf("after the abort: %+v", p)
	}
}

func TestRoundIsRepeatedForALossDuringAMove(t *testing.T) {
	t.Parallel()
	s := startDemoDrainSite(t, drainUsers(1), "--set", "reconcile.every=1h")
	u := s.addUser("b1", 1)
	s.as(u.Name, "b1", "CREATE "+u.Folder("lost"))
	s.fill(u.Name, "b1", "INBOX", 100, 10_000)
	id := s.start("move", "user", u.Name, "--to", "b2", "--rate", "20000", "--by-day").ID
	s.await(id, func(move.PlanStatus) bool { return s.metric(copiedBytes) > 0 })

	lost := mbox.Name(u.Root() + ".lost")
	s.as("cyrus", "b1", "SYNCAPPLY LOCAL_UNMAILBOX "+string(lost))
	if round, err := reconcile.Run.Call(t.Context(), s.client, reconcile.RoundRequest{Server: "b1"}); round.Postponed != 1 {
		t.Fatalf("during the move: %+v, %v", round, err)
	}

	_, err := s.Murderctl(t.Context(), "c1", "move", "abort", fmt.Sprint(id))
	s.must(err)
	s.await(id, func(move.PlanStatus) bool { return s.locations()[lost] == "" })
}
