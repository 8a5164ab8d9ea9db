//go:build cyrus

package moves

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"murder/cluster/admin"
	"murder/cluster/moves/move"
	"murder/test/cyrus"
	"murder/test/kit/harness"
)

// The replica has missed the user's departure from its backend, and then takes over.
func TestMoveToASuccessorWithAStaleCopy(t *testing.T) {
	t.Parallel()
	s := startRelaySite(t, harness.Options{Coordinators: 1, Frontends: 1}, cyrus.Options{Backends: 3, Users: []string{"kim"}})
	be3 := s.rig.Node("be3")
	s.as(t, s.be1, "cyrus", "CREATE user.kim", "CREATE user.lee")
	s.AwaitEqual(t)
	s.deliver(t, "kim", "early", 250)
	s.awaitReplicated(t)
	s.awaitRestoreRuledOut(t)
	s.be2.Kill()
	s.ctl(t, "move", "user", "kim", "--to", be3.Server, "--yes")
	s.be1.Kill()
	noError(t, s.be2.Start())
	s.ctl(t, "backend", "fail-over", s.be1.Server, "--is-off", "--yes")
	s.deliver(t, "kim", "later", 250)

	if _, err := s.Murderctl(t.Context(), s.at, "move", "user", "kim", "--to", s.be2.Server, "--yes"); err == nil {
		t.Fatal("the copy was replaced unasked")
	}
	m := must[move.PlanStatus](t)(move.GetPlan.At("kim").With("limit", "1").Do(t.Context(), must[*admin.Client](t)(s.Admin(s.at)))).Moves[0]
	if m.Next != "murderctl move retry "+m.ID+" --discard-copy" {
		t.Fatalf("after %q the next command is %q", m.Error, m.Next)
	}
	s.ctl(t, strings.Fields(m.Next)[1:]...)
	s.ctl(t, "move", "status", strings.TrimSuffix(m.ID, ".1"), "--watch")
	s.wantCopies(t, s.be2, "kim", "INBOX", 1, "early", "later")
}

func TestPlansSayWhyTheyWait(t *testing.T) {
	t.Parallel()
	s := startRelaySite(t, harness.Options{Coordinators: 1, Frontends: 1}, cyrus.Options{Backends: 3, Users: []string{"kim"}})
	s.as(t, s.be1, "cyrus", "CREATE user.kim")
	file := s.Env("C1_CONFIG")
	noError(t, os.WriteFile(file, []byte(strings.Replace(string(must[[]byte](t)(os.ReadFile(file))), `settle = "0s"`, "", 1)), 0o600))
	noError(t, s.Stop("c1"))
	noError(t, s.Start("c1"))
	s.awaitReplicated(t)
	moveKim := []string{"move", "user", "kim", "--to", "be3"}
	all := [][]string{moveKim, {"backend", "drain", s.be1.Server}, {"backend", "switch-over", s.be1.Server}}
	wantReason := func(reason string, commands ...[]string) {
		t.Helper()
		for _, command := range commands {
			s.refused(t, "starts after 15m0s (move.settle), so that MTA queues can empty, because "+reason, command...)
		}
	}

	restartFrontend := func() {
		noError(t, s.Kill("f1"))
		noError(t, s.Start("f1"))
		s.AwaitEqual(t)
	}

	restartFrontend()
	for _, command := range all {
		out, err := s.Murderctl(t.Context(), "c1", command...)
		if plan := fmt.Sprintf("%s%v", out, err); strings.Contains(plan, "move.settle") || !strings.Contains(plan, "repeat with --yes") {
			t.Errorf("%q, without a transport map: %s", command, plan)
		}
	}

	noError(t, os.Remove(filepath.Join(filepath.Dir(s.Env("F1_CONFIG")), "data", "transport-map.json"))) // as after an upgrade
	restartFrontend()
	wantReason("f1 has just started", all...)
	must[string](t)(s.transport("kim"))
	restartFrontend()
	wantReason("the transport map of f1 was queried", all...)

	wantIn(t, s.ctl(t, "backend", "switch-over", s.be1.Server, "--yes", "--detach"), "waiting for MTA queues until ")
	s.AwaitEqual(t)
	overview, _ := s.Murderctl(t.Context(), "f1", "status") // it fails for any problem
	t.Logf("%s", overview)
	wantIn(t, string(overview), s.be1.Server+": switch-over: waiting for MTA queues until ")
	wantIn(t, s.ctl(t, "backend", "switch-over", s.be1.Server, "--yes", "--now"), "the users are on "+s.be2.Server)

	noError(t, s.Kill("f1"))
	wantReason("f1 is unreachable", moveKim)

	s.ctl(t, append(moveKim, "--yes", "--detach")...)
	wantIn(t, s.ctl(t, "move", "status", "-o", "json"), "starts_in_seconds")
}
