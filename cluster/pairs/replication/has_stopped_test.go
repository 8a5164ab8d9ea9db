package replication

import (
	"strings"
	"testing"
	"time"

	"murder/cluster/admin"
	"murder/cluster/pairs/relay"
	"murder/cluster/pairs/supervisor"
)

func TestWhetherReplicationHasStopped(t *testing.T) {
	type seen = relay.Observation
	const long = stoppedAfter
	c1 := []string{"c1"}
	for name, c := range map[string]struct {
		evidence evidence
		want     string // part of the cause or the next step; "" if it has not stopped
	}{
		"healthy":                       {evidence{seen: seen{Sessions: 1}}, ""},
		"an unused coordinator is lost": {evidence{seen: seen{Sessions: 1, Unreachable: c1}}, ""},
		"a change of relay":             {evidence{late: long - 1, idle: long - 1, seen: seen{Unreachable: c1}}, ""},
		"a backlog":                     {evidence{late: time.Hour, idle: busyWindow, seen: seen{Sessions: 1, Busy: true}}, ""},
		"a refusal in an election":      {evidence{late: stalledAfter, idle: stalledAfter, seen: seen{Refusal: "no leader"}}, ""},
		"a wrong password":              {evidence{late: long / 2, idle: long / 2, seen: seen{Refusal: "a login has failed", BadLogin: true}}, "set sync_password"},
		"the replica is out of reach":   {evidence{late: long, seen: seen{Refusal: "i/o timeout"}}, "the replica's sync_server"},
		"a refused mailbox is retried":  {evidence{late: long, seen: seen{Stuck: true, Refusal: "user.kim"}}, "user.kim"},
		"a hung coordinator":            {evidence{late: long, idle: long, seen: seen{Unreachable: c1, Relay: "c2"}}, "coordinator c1"},
		"an agent avoids that":          {evidence{late: long, idle: long, seen: seen{Unreachable: c1, Agent: "a1"}}, "sync_client is not running"},
		"the replica's agent hangs":     {evidence{late: long, idle: long, seen: seen{Sessions: 1}, replicaAgent: "a2"}, "waiting for agent a2"},
		"a hung agent":                  {evidence{late: long, idle: long, seen: seen{Sessions: 1, Agent: "a1"}, agentDown: true}, "agent a1 does not respond"},
		"no sync_client":                {evidence{late: long, idle: long}, "sync_client is not running"},
		"an unknown route":              {evidence{late: long, idle: long}, "sync_log: yes"},
		"another channel":               {evidence{late: long, idle: long, seen: seen{Sessions: 1}}, `sync_log_channels: "" squatter`},
		"direct":                        {evidence{late: long, idle: long, seen: seen{Unreachable: c1}, direct: true}, "no relay is in use"},
	} {
		why, advice := c.evidence.explain(c.evidence.stopped(), "be1")
		next := admin.Sentence(advice.Steps)
		if (why == "") != (c.want == "") || !strings.Contains(why+next, c.want) {
			t.Errorf("%s: %q -> %q, want %q", name, why, next, c.want)
		}
	}
}

func TestWhenAStopIsReported(t *testing.T) {
	at := func(seconds int) time.Time { return time.Unix(1e9+int64(seconds), 0) }
	for name, c := range map[string]struct {
		stored          Point
		busyUntil, want int // seconds after the election
	}{
		"an unknown lag":                 {want: 15},
		"after an hour without a quorum": {stored: Point{Time: at(-3600), Seen: at(-3600)}, want: 15},
		"stopped under the last leader":  {stored: Point{Time: at(-3600), Seen: at(-2)}, want: 5},
		"a backlog stops at 100 seconds": {stored: Point{Time: at(-3600), Seen: at(-2)}, busyUntil: 110, want: 115},
	} {
		p := newProgress(c.stored, at(0))
		for second := 0; second <= c.want; second++ {
			p.record(relay.Observation{Busy: c.busyUntil > 0 && second <= c.busyUntil}, false, at(second))
			if stopped := p.evidence(false, at(second)).stopped() != notStopped; stopped != (second == c.want) {
				t.Errorf("%s: after %d s, stopped is %v", name, second, stopped)
			}
		}
	}
}

func TestOnlyLaterMarkersShowThatALossIsHarmless(t *testing.T) {
	var p progress
	lost := time.Now()
	before, after := lost.Add(-time.Second), lost.Add(time.Second)
	p.record(relay.Observation{Unreachable: []string{"c1"}}, false, lost)
	p.record(relay.Observation{Unreachable: []string{"c1"}}, false, after)

	got := [4]bool{p.survived("c1", after, after), p.survived("c1", before, after), p.survived("c2", after, after), p.survived("c1", after, after.Add(time.Minute))}
	if got != [4]bool{true} {
		t.Errorf("later markers, earlier ones, another node, none since: %v", got)
	}
}

func TestNoAdviceToResumeOverAReplicaThatIsAhead(t *testing.T) {
	f := Findings(Situation{Replica: "be2", Lag: &supervisor.Lag{Stopped: "why", Details: supervisor.Details{Remedy: new(remedyOf("", admin.Do("start sync_client")))}, Ahead: supervisor.Names{Count: 1}}})[0]
	if f.Level != admin.LevelProblem || !strings.Contains(f.Detail, "has stopped") || strings.Contains(f.Next, "sync_client") {
		t.Errorf("%+v", f)
	}
}
