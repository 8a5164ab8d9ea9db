package pairstatus

import (
	"testing"
	"time"

	"murder/cluster/pairs/supervisor"
)

func TestVerdictIsAboutOneFailover(t *testing.T) {
	const at = "At the failover of 2026-03-01 14:30:00 UTC, "
	for want, s := range map[string]Status{
		"": {FailingOver: true, Missing: 9},
		at + "the replica had all acknowledged mail":                 {},
		at + "users lost access to 1 set-aside or missing mailbox":   {Missing: 1},
		at + "users lost access to 2 set-aside or missing mailboxes": {LeftBehind: 2}, // and forgotten
	} {
		s.Replica, s.State, s.Acknowledged = "r", StateFenced, &supervisor.Verdict{Safe: true}
		s.FencedAt = time.Date(2026, 3, 1, 14, 30, 0, 0, time.UTC)
		if got := s.DescribeSync(); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
