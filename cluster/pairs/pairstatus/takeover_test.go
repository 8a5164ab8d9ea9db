package pairstatus

import (
	"testing"
	"time"

	"murder/cluster/pairs/pairjob"
	"murder/cluster/pairs/supervisor"
)

func TestLinesAboutAFailover(t *testing.T) {
	const done, at = "r has taken over; ", "At the failover of 2026-03-01 14:30:00 UTC, "
	running := &pairjob.Job{Kind: pairjob.KindFailover, Step: pairjob.StepPreparing, State: "waiting"}
	failed := &pairjob.Job{Kind: pairjob.KindFailover, Step: pairjob.StepFencing, State: "failed"}
	for want, s := range map[string]Status{
		"its failover to r is at the step preparing; ":                      {FailingOver: true, Job: running, Missing: 9},
		"its failover to r has stopped before its end; ":                    {FailingOver: true, Job: failed},
		done + at + "the replica had all acknowledged mail":                 {},
		done + at + "users lost access to 1 set-aside or missing mailbox":   {Missing: 1},
		done + at + "users lost access to 2 set-aside or missing mailboxes": {LeftBehind: 2}, // and forgotten
	} {
		s.Replica, s.State, s.Acknowledged = "r", StateFenced, &supervisor.Verdict{Safe: true}
		s.FencedAt = time.Date(2026, 3, 1, 14, 30, 0, 0, time.UTC)
		if got := s.DescribeTakeover() + "; " + s.DescribeSync(); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
