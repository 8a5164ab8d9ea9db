package decide

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"murder/cluster/pairs/pairjob"
	"murder/cluster/pairs/replication"
	"murder/cluster/pairs/switchover"
	"murder/fsm"
	"murder/internal/mbox"
	"murder/test/kit/pairstate"
)

func errorOf(_ mbox.Server, err error) error { return err }

func TestEveryOperationInEveryState(t *testing.T) {
	const (
		ok         = ""
		moves      = "plan 1 has unfinished moves" // and ok without a move
		bothFenced = "which is fenced too"
		demoted    = "which is now a replica"
		hasReplica = "has the replica"
		isBack     = "and has returned"
		isReplica  = "a is a replica"
		noReplica  = "a has no replica"
		noService  = "b is out of service"
		notPrimary = "only a backend can fail over"
		ownRight   = "a backend in its own right"
		replaced   = "a has failed over"
		serves     = "a serves users"
		standby    = "itself a replica, or is fenced"
		taken      = "already the replica of b"
		takingOver = "a is taking over from b"
		unfenced   = "a is not fenced"
		unfinished = "is unfinished"
		useDiscard = "return a --discard"
	)
	operations := [...]struct {
		command string
		check   func(*fsm.View) error
	}{
		{"replica set a --on spare", func(v *fsm.View) error { return CheckDeclare(v, "a", "spare") }},
		{"replica set spare --on a", func(v *fsm.View) error { return CheckDeclare(v, "spare", "a") }},
		{"replica remove a", func(v *fsm.View) error { return CheckRemoveReplica(v, v.Active("a")) }},
		{"fail-over a", func(v *fsm.View) error { return errorOf(FailoverTarget(v, "a")) }},
		{"return a", func(v *fsm.View) error { return CheckReturn(v, pairjob.Params{Backend: "a"}) }},
		{"return a --rejoin", func(v *fsm.View) error { return CheckReturn(v, pairjob.Params{Backend: "a", Rejoin: true}) }},
		{"return a --discard", func(v *fsm.View) error { return CheckReturn(v, pairjob.Params{Backend: "a", Discard: true}) }},
		{"switch-over a", func(v *fsm.View) error { return errorOf(switchover.Target(v, "a")) }},
		{"replica auto a", func(v *fsm.View) error { return CheckAuto(v, "a", 60, AutoFacts{CanPowerOff: true, Relayed: true}) }},
		{"test-fence a", func(v *fsm.View) error { return CheckTestFence(v, "a") }},
	}
	type results [len(operations)]string

	for _, state := range []struct {
		name    string
		changes pairstate.Changes
		want    results
	}{
		{"single", pairstate.Single,
			results{ok, ownRight, noReplica, noReplica, unfenced, unfenced, unfenced, noReplica, noReplica, serves}},
		{"single and empty", nil,
			results{ok, moves, noReplica, noReplica, unfenced, unfenced, unfenced, noReplica, noReplica, ok}},
		{"active", pairstate.Active,
			results{hasReplica, ownRight, ok, ok, unfenced, unfenced, unfenced, moves, ok, serves}},
		{"active and empty", pairstate.Changes{pairstate.ReplicaRecord("b", "a")},
			results{hasReplica, ownRight, ok, ok, unfenced, unfenced, unfenced, moves, ok, ok}},
		{"failing over, nothing switched", pairstate.Fenced,
			results{standby, useDiscard, unfinished, ok, ok, ok, ok, unfinished, ok, ok}},
		{"failing over", pairstate.Switching,
			results{standby, useDiscard, unfinished, ok, unfinished, unfinished, unfinished, unfinished, ok, ok}},
		{"failed over", pairstate.FailedOver,
			results{standby, useDiscard, noReplica, ok, ok, ok, moves, replaced, noReplica, ok}},
		{"failed over, successor has a replica", pairstate.FailedOver.Then(pairstate.ReplicaRecord("c", "b")),
			results{standby, useDiscard, noReplica, ok, ok, hasReplica, moves, replaced, noReplica, ok}},
		{"failed over, successor is a replica", pairstate.FailedOver.Then(pairstate.ReplicaRecord("b", "c")),
			results{standby, useDiscard, noReplica, demoted, ok, noService, moves, replaced, noReplica, ok}},
		{"failed over, successor is fenced", pairstate.FailedOver.Then(pairstate.FenceRecord("b", fsm.Fenced, "c")),
			results{standby, useDiscard, noReplica, bothFenced, ok, noService, moves, replaced, noReplica, ok}},
		{"returned", pairstate.Returned,
			results{standby, useDiscard, noReplica, isBack, ok, ok, moves, replaced, noReplica, ok}},
		{"replica", pairstate.Rejoined,
			results{standby, taken, moves, notPrimary, unfenced, unfenced, unfenced, isReplica, noReplica, ok}},
		{"replica that is taking over", pairstate.Rejoined.Then(pairstate.FenceRecord("b", fsm.Fenced, "a")),
			results{standby, taken, unfinished, notPrimary, unfenced, unfenced, unfenced, unfinished, noReplica, takingOver}},
	} {
		for name, move := range map[string]pairstate.Changes{"no move": nil, "a move from a": pairstate.OpenMove("a", "other"), "a move to a": pairstate.OpenMove("other", "a")} {
			v := move.Then(state.changes...).Apply(t, fsm.Version6).State()
			if got := v.Pair("a").State; !strings.HasPrefix(state.name, got.String()) {
				t.Fatalf("%s: the state is %s", state.name, got)
			}

			for i, op := range operations {
				want := state.want[i]
				if want == moves && move == nil {
					want = ok
				}
				pairstate.WantRefusal(t, fmt.Sprintf("%s (%s; %s)", op.command, state.name, name), op.check(v), want)
			}
		}
	}
}

func TestRulesForOptionsAndVersions(t *testing.T) {
	at := func(version uint32, c pairstate.Changes) *fsm.View { return c.Apply(t, version).State() }
	moving := func(c pairstate.Changes) pairstate.Changes { return pairstate.OpenMove("other", "a").Then(c...) }
	paired, back := at(6, pairstate.Active), at(6, pairstate.Returned)
	replicating := func(relayed bool) *fsm.View {
		h := pairstate.Active.Apply(t, 6)
		err := replication.Store(t.Context(), h, func(_, _ mbox.Server) (replication.Point, bool) {
			return replication.Point{Time: time.Now(), Relayed: relayed}, true
		})
		if err != nil {
			t.Fatal(err)
		}
		return h.State()
	}

	for name, c := range map[string]struct {
		err  error
		want string
	}{
		"its own replica":        {CheckDeclare(paired, "spare", "spare"), "its own replica"},
		"repeated declaration":   {CheckDeclare(at(6, moving(pairstate.Rejoined)), "b", "a"), ""},
		"declaration, no rejoin": {CheckDeclare(back, "b", "a"), "return a --rejoin"},

		"rejoin and discard":     {CheckReturn(back, pairjob.Params{Backend: "a", Rejoin: true, Discard: true}), "either"},
		"restore":                {CheckReturn(back, pairjob.Params{Backend: "a", Restore: true}), ""},
		"rejoin with a move":     {CheckReturn(at(7, moving(pairstate.Returned)), pairjob.Params{Backend: "a", Rejoin: true}), ""},
		"discard within a chain": {CheckReturn(at(6, moving(pairstate.FailedOver.Then(pairstate.FenceRecord("b", fsm.Fenced, "c")))), pairjob.Params{Backend: "b", Discard: true}), "unfinished moves"},

		"relayed switchover":      {errorOf(switchover.Target(replicating(true), "a")), ""},
		"direct switchover":       {errorOf(switchover.Target(replicating(false), "a")), "replicates directly"},
		"switch back":             {errorOf(switchover.Target(at(6, moving(pairstate.Rejoined)), "b")), "unfinished moves"},
		"switch to a new replica": {errorOf(switchover.Target(at(5, moving(pairstate.FailedOver.Then(pairstate.ReplicaRecord("c", "b")))), "b")), "unfinished moves"},
		"test in a switchover":    {CheckTestFence(at(6, pairstate.Active.Then(pairstate.OpenJob(fsm.SwitchoverItem("a", "b"))...)), "b"), "serves users"},

		"auto off":           {CheckAuto(paired, "a", 0, AutoFacts{}), ""},
		"negative wait":      {CheckAuto(paired, "a", -1, AutoFacts{}), "must be between"},
		"long wait":          {CheckAuto(paired, "a", 86401, AutoFacts{}), "must be between"},
		"no fence program":   {CheckAuto(paired, "a", 60, AutoFacts{Node: "c1", Relayed: true}), "c1 has none"},
		"auto without relay": {CheckAuto(paired, "a", 60, AutoFacts{CanPowerOff: true}), "through the cluster"},
	} {
		pairstate.WantRefusal(t, name, c.err, c.want)
	}
}
