package pairstatus

import (
	"errors"
	"testing"

	"murder/cluster/pairs/replication"
	"murder/cluster/pairs/supervisor"
	"murder/cluster/pairs/syncrep"
	"murder/fsm"
)

func TestWhenAPairIsProtected(t *testing.T) {
	const comparing = "its mailboxes are still being compared with the replica's"
	late := errors.New("late")

	for name, c := range map[string]struct {
		change    func(*Status)
		barrier   error
		reason    string // empty if it is protected
		deferring bool
	}{
		"all is well":          {change: func(*Status) {}},
		"untested, but in":     {change: func(*Status) {}, barrier: syncrep.ErrUntested},
		"barriers fail":        {change: func(*Status) {}, barrier: late, reason: "late", deferring: true},
		"the same with prefer": {change: func(s *Status) { s.Sync = fsm.SyncPrefer }, barrier: late, reason: "late"},
		"no working replica": {change: func(s *Status) { s.Redundancy, s.RedundancyReason = replication.RedundancyLost, "lost" },
			barrier: late, reason: "lost", deferring: true},
		"out":             {change: func(s *Status) { s.Protection = &syncrep.Protection{Status: "out", Cause: "cause"} }, reason: "cause"},
		"out and delayed": {change: func(s *Status) { s.Protection = &syncrep.Protection{Status: "out", Cause: "cause", Delay: "delay"} }, reason: "delay"},
		"joining":         {change: func(s *Status) { s.Protection.Status = "joining" }, reason: comparing},
		"down":            {change: func(s *Status) { s.Lag.BackendError = "refused" }, reason: "it does not respond"},
		"restarted":       {change: func(s *Status) { s.Lag.Unchecked = "checking" }, reason: "checking"},
		"not measured":    {change: func(s *Status) { s.Lag, s.Redundancy = nil, replication.RedundancyMeasuring }},
	} {
		s := Status{Sync: fsm.SyncRequire, Redundancy: replication.RedundancyOK, Lag: &supervisor.Lag{Complete: true}, Protection: &syncrep.Protection{Status: "in"}}
		c.change(&s)
		s.judgeProtection(c.barrier)
		if s.Protected != (c.reason == "") || s.UnprotectedReason != c.reason || s.Deferring != c.deferring {
			t.Errorf("%s: protected %v (%q), deferring %v", name, s.Protected, s.UnprotectedReason, s.Deferring)
		}
	}
}
