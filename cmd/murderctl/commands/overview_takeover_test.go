package commands

import (
	"strings"
	"testing"

	"murder/cluster/pairs/pairjob"
	"murder/cluster/pairs/pairstatus"
	"murder/cluster/pairs/supervisor"
)

func TestStatusStatesTheStepOfAFailover(t *testing.T) {
	running := &pairjob.Job{Kind: pairjob.KindFailover, Step: pairjob.StepPreparing, State: "waiting"}
	failed := &pairjob.Job{Kind: pairjob.KindFailover, Step: pairjob.StepFencing, State: "failed"}
	for want, s := range map[string]pairstatus.Status{
		"its failover to r is at the step preparing":   {Replica: "r", FailingOver: true, Job: running},
		"its failover to r has stopped before its end": {Replica: "r", FailingOver: true, Job: failed},
		"r has taken over": {Replica: "r"},
	} {
		if got := describeTakeover(s); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestVerdictBeginsASentence(t *testing.T) {
	o := overview{Replicas: []pairstatus.Status{{Backend: "a", Replica: "r", State: pairstatus.StateFenced, Acknowledged: &supervisor.Verdict{Safe: true}}}}
	if row := o.replicas()[0]; !strings.Contains(row, "r has taken over. At the failover") {
		t.Errorf("got %q", row)
	}
}
