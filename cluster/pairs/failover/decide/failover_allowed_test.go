package decide

import (
	"strings"
	"testing"
	"time"

	"murder/cluster/pairs/pairjob"
	"murder/fsm"
	"murder/internal/backend"
	"murder/internal/mbox"
)

func TestObstaclesToAFailover(t *testing.T) {
	const none, responds, notOff, readOnly, mount, gap = "has none of the 1", "still responds", "is not off", "remove readonly", "mount it", "history begins"
	requests := [...]FailoverFacts{{}, {IsOff: true}, {IsOff: true, Force: true}, {Automatic: true}}
	type results [len(requests)]string
	lacking, lost := Records{Lacking: []mbox.Entry{{}}}, Records{Lacking: []mbox.Entry{{Missing: true}}}

	for name, c := range map[string]struct {
		facts     FailoverFacts
		noProgram bool
		want      results
	}{
		"dead":              {},
		"running":           {facts: FailoverFacts{Alive: Liveness{Sign: backend.Greets}}, want: results{"", notOff, notOff, responds}},
		"hung":              {facts: FailoverFacts{Alive: Liveness{Sign: backend.Accepts}}, want: results{"", notOff, "", ""}},
		"no fence program":  {noProgram: true, want: results{"is not set", "", "", "is not set"}},
		"repeated":          {facts: FailoverFacts{Pair: fsm.Pair{State: fsm.PairFailedOver}, Records: lacking, HistoryGap: time.Now()}, noProgram: true},
		"empty replica":     {facts: FailoverFacts{Records: lacking}, want: results{none, none, none, none}},
		"doubtful copies":   {facts: FailoverFacts{Records: lacking, Doubted: 1}, want: results{none, none, none, none}},
		"nothing else left": {facts: FailoverFacts{Records: lost, Doubted: 1}},
		"read-only":         {facts: FailoverFacts{Ready: Readiness{ReadOnly: true}}, want: results{readOnly, readOnly, readOnly, readOnly}},
		"unmounted":         {facts: FailoverFacts{Ready: Readiness{Unmounted: "p"}}, want: results{mount, mount, mount, mount}},
		"partly unmounted":  {facts: FailoverFacts{Ready: Readiness{Unmounted: "p", Opens: true}}, want: results{"", "", "", mount}},
		"refuses frontends": {facts: FailoverFacts{Ready: Readiness{Refusal: "NO"}}, want: results{"", "", "", "frontends cannot use"}},
		"lost spool":        {facts: FailoverFacts{Alive: Liveness{Sign: backend.Greets}, OpensNothing: true}, want: results{"", notOff, notOff, ""}},
		"full replica":      {facts: FailoverFacts{Ready: Readiness{Spool: "is failing"}}, want: results{"", "", "", "is failing"}},
		"of unknown age":    {facts: FailoverFacts{HistoryGap: time.Now()}, want: results{gap, gap, "", gap}},
	} {
		c.facts.CanPowerOff = !c.noProgram
		for i, req := range requests {
			c.facts.IsOff, c.facts.Force, c.facts.Automatic = req.IsOff, req.Force, req.Automatic
			if _, got := Failover(c.facts); (got == "") != (c.want[i] == "") || !strings.Contains(got, c.want[i]) {
				t.Errorf("%s, request %d: got %q, want %q", name, i, got, c.want[i])
			}
		}
	}
}

func TestJobOfAFailover(t *testing.T) {
	for state, want := range map[fsm.PairState]pairjob.Params{
		fsm.PairActive:      {},
		fsm.PairFailingOver: {},
		fsm.PairFailedOver:  {IsOff: true},
		fsm.PairReturned:    {IsOff: true, Rejoin: true},
	} {
		want.Backend, want.Replica = "a", "b"
		if got, _ := Failover(FailoverFacts{Backend: "a", Pair: fsm.Pair{State: state, Partner: "b"}}); got != want {
			t.Errorf("%s: got %+v, want %+v", state, got, want)
		}
	}
}
