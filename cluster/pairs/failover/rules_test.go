package failover

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"murder/cluster/pairs/replication"
	"murder/cluster/pairs/switchover"
	"murder/cluster/service"
	"murder/fsm"
	"murder/internal/backend"
	"murder/internal/mbox"
)

// changes lead from an empty cluster to a state of the server a. Its partner is b.
type changes []fsm.Command

func (c changes) then(more ...fsm.Command) changes { return slices.Concat(c, more) }

var (
	single     = changes{mailboxAt("user.jane", "a!p"), mailboxAt("user.joe", "a!p")}
	active     = single.then(replicaRecord("b", "a"))
	fenced     = active.then(fenceRecord("a", fsm.Fenced, "b"))
	switching  = fenced.then(fsm.FailOver{From: "a", To: "b", Names: []mbox.Name{"user.jane"}})
	failedOver = switching.then(fsm.FailOver{From: "a", To: "b", Names: []mbox.Name{"user.joe"}}, replicaRecord("b", ""))
	returned   = failedOver.then(fenceRecord("a", fsm.Returned, "b"))
	rejoined   = returned.then(replicaRecord("a", "b"))
)

func mailboxAt(name mbox.Name, at mbox.Location) fsm.Command {
	return fsm.MailboxWrite{Write: mbox.Write{Kind: mbox.Activate, Name: name, Location: at}}
}

func replicaRecord(name, primary mbox.Server) fsm.Command {
	return fsm.PutBackend{Backend: fsm.Backend{Name: name, ReplicaOf: primary}}
}

func fenceRecord(name mbox.Server, fence fsm.Fence, successor mbox.Server) fsm.Command {
	return fsm.PutBackend{Backend: fsm.Backend{Name: name, Fence: fence, Successor: successor}}
}

func openJob(item fsm.ItemSpec) changes {
	return changes{fsm.CreateJob{ID: 1, Spec: fsm.JobSpec{Limits: fsm.JobLimits{Parallel: 1}}},
		fsm.AddJobItems{Job: 1, Items: []fsm.ItemSpec{item}}, fsm.ControlJob{Job: 1, Action: fsm.StartJob}}
}

func openMove(from, to mbox.Server) changes {
	return openJob(fsm.ItemSpec{Name: "user.jane", Resources: fsm.MoveResources(from, to)})
}

func (c changes) apply(t *testing.T, version uint32) *service.Host {
	t.Helper()
	h := newHost()
	wantSuccess(t, h.Propose(t.Context(), fsm.SetClusterVersion{Version: version}))
	for _, command := range c {
		if put, ok := command.(fsm.PutBackend); ok {
			put.Backend.Index = recordOf(h.State(), put.Backend.Name).Index
			command = put
		}
		wantSuccess(t, h.Propose(t.Context(), command))
	}
	return h
}

func errorOf(_ mbox.Server, err error) error { return err }

// wantRefusal wants an error that contains a text, or none if the text is empty.
func wantRefusal(t *testing.T, what string, err error, text string) {
	t.Helper()
	if (err == nil) != (text == "") || err != nil && !strings.Contains(err.Error(), text) {
		t.Errorf("%s: got %v, want %q", what, err, text)
	}
}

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
		{"replica set a --on spare", func(v *fsm.View) error { return checkDeclare(v, "a", "spare") }},
		{"replica set spare --on a", func(v *fsm.View) error { return checkDeclare(v, "spare", "a") }},
		{"replica remove a", func(v *fsm.View) error { return checkRemoveReplica(v, v.Active("a")) }},
		{"fail-over a", func(v *fsm.View) error { return errorOf(failoverTarget(v, "a")) }},
		{"return a", func(v *fsm.View) error { return checkReturn(v, "a", Request{}) }},
		{"return a --rejoin", func(v *fsm.View) error { return checkReturn(v, "a", Request{Rejoin: true}) }},
		{"return a --discard", func(v *fsm.View) error { return checkReturn(v, "a", Request{Discard: true}) }},
		{"switch-over a", func(v *fsm.View) error { return errorOf(switchover.Target(v, "a")) }},
		{"replica auto a", func(v *fsm.View) error { return checkAuto(v, "a", 60, autoFacts{canPowerOff: true, relayed: true}) }},
		{"test-fence a", func(v *fsm.View) error { return checkTestFence(v, "a") }},
	}
	type results [len(operations)]string

	for _, state := range []struct {
		name    string
		changes changes
		want    results
	}{
		{"single", single,
			results{ok, ownRight, noReplica, noReplica, unfenced, unfenced, unfenced, noReplica, noReplica, serves}},
		{"single and empty", nil,
			results{ok, moves, noReplica, noReplica, unfenced, unfenced, unfenced, noReplica, noReplica, ok}},
		{"active", active,
			results{hasReplica, ownRight, ok, ok, unfenced, unfenced, unfenced, moves, ok, serves}},
		{"active and empty", changes{replicaRecord("b", "a")},
			results{hasReplica, ownRight, ok, ok, unfenced, unfenced, unfenced, moves, ok, ok}},
		{"failing over, nothing switched", fenced,
			results{standby, useDiscard, unfinished, ok, ok, ok, ok, unfinished, ok, ok}},
		{"failing over", switching,
			results{standby, useDiscard, unfinished, ok, unfinished, unfinished, unfinished, unfinished, ok, ok}},
		{"failed over", failedOver,
			results{standby, useDiscard, noReplica, ok, ok, ok, moves, replaced, noReplica, ok}},
		{"failed over, successor has a replica", failedOver.then(replicaRecord("c", "b")),
			results{standby, useDiscard, noReplica, ok, ok, hasReplica, moves, replaced, noReplica, ok}},
		{"failed over, successor is a replica", failedOver.then(replicaRecord("b", "c")),
			results{standby, useDiscard, noReplica, demoted, ok, noService, moves, replaced, noReplica, ok}},
		{"failed over, successor is fenced", failedOver.then(fenceRecord("b", fsm.Fenced, "c")),
			results{standby, useDiscard, noReplica, bothFenced, ok, noService, moves, replaced, noReplica, ok}},
		{"returned", returned,
			results{standby, useDiscard, noReplica, isBack, ok, ok, moves, replaced, noReplica, ok}},
		{"replica", rejoined,
			results{standby, taken, moves, notPrimary, unfenced, unfenced, unfenced, isReplica, noReplica, ok}},
		{"replica that is taking over", rejoined.then(fenceRecord("b", fsm.Fenced, "a")),
			results{standby, taken, unfinished, notPrimary, unfenced, unfenced, unfenced, unfinished, noReplica, takingOver}},
	} {
		for name, move := range map[string]changes{"no move": nil, "a move from a": openMove("a", "other"), "a move to a": openMove("other", "a")} {
			v := move.then(state.changes...).apply(t, fsm.Version6).State()
			if got := v.Pair("a").State; !strings.HasPrefix(state.name, got.String()) {
				t.Fatalf("%s: the state is %s", state.name, got)
			}

			for i, op := range operations {
				want := state.want[i]
				if want == moves && move == nil {
					want = ok
				}
				wantRefusal(t, fmt.Sprintf("%s (%s; %s)", op.command, state.name, name), op.check(v), want)
			}
		}
	}
}

func TestRulesForOptionsAndVersions(t *testing.T) {
	at := func(version uint32, c changes) *fsm.View { return c.apply(t, version).State() }
	moving := func(c changes) changes { return openMove("other", "a").then(c...) }
	paired, back := at(6, active), at(6, returned)
	replicating := func(relayed bool) *fsm.View {
		h := active.apply(t, 6)
		wantSuccess(t, replication.Store(t.Context(), h, func(_, _ mbox.Server) (replication.Point, bool) {
			return replication.Point{Time: time.Now(), Relayed: relayed}, true
		}))
		return h.State()
	}

	for name, c := range map[string]struct {
		err  error
		want string
	}{
		"its own replica":        {checkDeclare(paired, "spare", "spare"), "its own replica"},
		"repeated declaration":   {checkDeclare(at(6, moving(rejoined)), "b", "a"), ""},
		"declaration, no rejoin": {checkDeclare(back, "b", "a"), "return a --rejoin"},

		"rejoin and discard":     {checkReturn(back, "a", Request{Rejoin: true, Discard: true}), "either"},
		"restore":                {checkReturn(back, "a", Request{RestoreMissing: true}), ""},
		"rejoin with a move":     {checkReturn(at(7, moving(returned)), "a", Request{Rejoin: true}), ""},
		"discard within a chain": {checkReturn(at(6, moving(failedOver.then(fenceRecord("b", fsm.Fenced, "c")))), "b", Request{Discard: true}), "unfinished moves"},

		"relayed switchover":      {errorOf(switchover.Target(replicating(true), "a")), ""},
		"direct switchover":       {errorOf(switchover.Target(replicating(false), "a")), "replicates directly"},
		"switch back":             {errorOf(switchover.Target(at(6, moving(rejoined)), "b")), "unfinished moves"},
		"switch to a new replica": {errorOf(switchover.Target(at(5, moving(failedOver.then(replicaRecord("c", "b")))), "b")), "unfinished moves"},
		"test in a switchover":    {checkTestFence(at(6, active.then(openJob(fsm.SwitchoverItem("a", "b"))...)), "b"), "serves users"},

		"auto off":           {checkAuto(paired, "a", 0, autoFacts{}), ""},
		"negative wait":      {checkAuto(paired, "a", -1, autoFacts{}), "must be between"},
		"long wait":          {checkAuto(paired, "a", 86401, autoFacts{}), "must be between"},
		"no fence program":   {checkAuto(paired, "a", 60, autoFacts{node: "c1", relayed: true}), "c1 has none"},
		"auto without relay": {checkAuto(paired, "a", 60, autoFacts{canPowerOff: true}), "through the cluster"},
	} {
		wantRefusal(t, name, c.err, c.want)
	}
}

func TestObstaclesToAFailover(t *testing.T) {
	const none, responds, notOff, readOnly, mount, gap = "has none of the 1", "still responds", "is not off", "remove readonly", "mount it", "history begins"
	requests := [...]Request{{}, {IsOff: true}, {IsOff: true, Force: true}, {automatic: true}}
	type results [len(requests)]string
	lacking, lost := sorted{lacking: []mbox.Entry{{}}}, sorted{lacking: []mbox.Entry{{Missing: true}}}

	for name, c := range map[string]struct {
		facts     failoverFacts
		noProgram bool
		want      results
	}{
		"dead":              {},
		"running":           {facts: failoverFacts{alive: liveness{sign: backend.Greets}}, want: results{"", notOff, notOff, responds}},
		"hung":              {facts: failoverFacts{alive: liveness{sign: backend.Accepts}}, want: results{"", notOff, "", ""}},
		"no fence program":  {noProgram: true, want: results{"is not set", "", "", "is not set"}},
		"repeated":          {facts: failoverFacts{repeated: true, records: lacking, historyGap: time.Now()}, noProgram: true},
		"empty replica":     {facts: failoverFacts{records: lacking}, want: results{none, none, none, none}},
		"doubtful copies":   {facts: failoverFacts{records: lacking, doubted: 1}, want: results{none, none, none, none}},
		"nothing else left": {facts: failoverFacts{records: lost, doubted: 1}},
		"read-only":         {facts: failoverFacts{ready: readiness{readOnly: true}}, want: results{readOnly, readOnly, readOnly, readOnly}},
		"unmounted":         {facts: failoverFacts{ready: readiness{unmounted: "p"}}, want: results{mount, mount, mount, mount}},
		"partly unmounted":  {facts: failoverFacts{ready: readiness{unmounted: "p", opens: true}}, want: results{"", "", "", mount}},
		"refuses frontends": {facts: failoverFacts{ready: readiness{refusal: "NO"}}, want: results{"", "", "", "frontends cannot use"}},
		"lost spool":        {facts: failoverFacts{alive: liveness{sign: backend.Greets}, opensNothing: true}, want: results{"", notOff, notOff, ""}},
		"full replica":      {facts: failoverFacts{ready: readiness{spool: "is failing"}}, want: results{"", "", "", "is failing"}},
		"of unknown age":    {facts: failoverFacts{historyGap: time.Now()}, want: results{gap, gap, "", gap}},
	} {
		c.facts.canPowerOff = !c.noProgram
		for i, req := range requests {
			if got := c.facts.obstacle(req); (got == "") != (c.want[i] == "") || !strings.Contains(got, c.want[i]) {
				t.Errorf("%s, %+v: got %q, want %q", name, req, got, c.want[i])
			}
		}
	}
}
