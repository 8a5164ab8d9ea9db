package replication

import (
	"errors"
	"strings"
	"testing"
	"time"

	"murder/cluster/admin"
	"murder/cluster/pairs/supervisor"
	"murder/fsm"
)

func TestWhetherAReplicaWorks(t *testing.T) {
	excused := supervisor.Details{Measuring: true}
	at, one := time.Unix(1e9, 0), supervisor.Names{Count: 1, First: "user.kim", Example: "user.kim"}
	pair := func(lag supervisor.Lag) Situation { return Situation{Replica: "be2", Lag: &lag} }
	replaced := fsm.Pair{State: fsm.PairFailedOver, Partner: "be1"}

	for name, c := range map[string]struct {
		facts       Situation
		state, next string
	}{
		"never had one":           {Situation{}, "", ""},
		"current":                 {pair(supervisor.Lag{Reached: at, Seconds: 6}), RedundancyOK, ""},
		"the backend is dead":     {pair(supervisor.Lag{Reached: at, BackendError: "refused"}), RedundancyOK, ""},
		"a new leader":            {Situation{Replica: "be2"}, RedundancyMeasuring, ""},
		"a switchover":            {pair(supervisor.Lag{Details: excused}), RedundancyMeasuring, ""},
		"a start after an hour":   {pair(supervisor.Lag{Reached: at, Seconds: 3600, Details: excused}), RedundancyMeasuring, ""},
		"far behind":              {pair(supervisor.Lag{Reached: at, Seconds: 300}), RedundancyLost, "on be1, check that sync_client"},
		"an unknown lag":          {pair(supervisor.Lag{}), RedundancyLost, "murderctl backend check be1"},
		"no admin login":          {pair(supervisor.Lag{BackendError: "no move.authname"}), RedundancyLost, "murderctl backend check be1"},
		"cut off from the leader": {pair(supervisor.Lag{Reached: at, BackendError: "timeout", Details: supervisor.Details{ReachedBy: "f1"}}), RedundancyLost, "murderctl backend check be1"},
		"dead":                    {pair(supervisor.Lag{Reached: at, ReplicaError: "refused", Details: excused}), RedundancyLost, "murderctl backend check be2"},
		"stopped":                 {pair(supervisor.Lag{Reached: at, Stopped: "why", Details: supervisor.Details{Remedy: new(remedyOf("", admin.Do("start it")))}}), RedundancyLost, "start it"},
		"no first copy":           {pair(supervisor.Lag{Diverged: one}), RedundancyLost, "on be1, copy them: " + admin.CyrusCommand("sync_client", "-L -A")},
		"a lost spool":            {pair(supervisor.Lag{Diverged: one, Stopped: "why", SpoolError: "lost", Details: supervisor.Details{SpoolRemedy: "mount"}}), RedundancyLost, "mount"},
		"a failover":              {Situation{Predecessor: "be2", PredecessorPair: replaced}, RedundancyLost, "murderctl backend return be2 --rejoin"},
		"a return waits":          {Situation{Predecessor: "be2", PredecessorPair: replaced, Rejoining: true}, RedundancyLost, "see what the return of be2 waits for: murderctl backend replica list"},
		"the old server is gone":  {Situation{Predecessor: "be2"}, RedundancyLost, "murderctl backend token NAME --replica-of be1"},
		"it requires one": {Situation{Predecessor: "be2", Sync: fsm.SyncRequire}, RedundancyLost, "murderctl backend token NAME --replica-of be1, " +
			"then on a new machine: murderctl backend join TOKEN; if one copy of its mail is enough: murderctl backend replica sync be1 off, then murderctl backend replica remove be1"},
	} {
		c.facts.Backend = "be1"
		if r := Judge(c.facts); r.State != c.state || !strings.HasPrefix(admin.Sentence(r.next.Steps), c.next) {
			t.Errorf("%s: %+v, want %q and %q", name, r, c.state, c.next)
		}

		list := Findings(c.facts)
		reported := len(list) > 0 && list[0].Level == admin.LevelProblem && strings.HasPrefix(list[0].Detail, "be1 has no working replica")
		if reported != (c.state == RedundancyLost) {
			t.Errorf("%s: %+v", name, list)
		}
	}
}

func TestAnOldPointIsExcusedAfterAnOutage(t *testing.T) {
	m, now := newMonitor(t), time.Unix(1e9, 0)
	m.host.Now = func() time.Time { return now }
	w := newWatcher(m, Point{Time: now, Seen: now})
	after := func(d time.Duration, err error, want string) {
		t.Helper()
		now = now.Add(d)
		w.progress.awaited = now
		w.responded(err)
		if r := Judge(Situation{Replica: "be2", Lag: w.measurement()}); r.State != want {
			t.Errorf("%+v, want %s", r, want)
		}
	}

	after(time.Hour, &serverError{"be1", errors.New("refused")}, RedundancyOK)
	after(time.Hour, nil, RedundancyMeasuring)
	after(measuringGrace, nil, RedundancyLost)
}

func TestStepsNameTheMailbox(t *testing.T) {
	found := otherFindings("be1", "be2", &supervisor.Lag{Stale: supervisor.NamesOf([]string{"user.ann", "old, too"})})
	if got := found[0].Next; got != "murderctl mailbox delete-copy 'old, too' --at be2" {
		t.Errorf("got %s", got)
	}

	steps := otherFindings("be1", "be2", &supervisor.Lag{Ahead: supervisor.NamesOf([]string{"user.ann"})})[0].Steps
	if steps[0].Host != "be1" || steps[1].Host != "be1" || !strings.HasPrefix(steps[3].Condition, "if user.ann was") {
		t.Errorf("for a replica that is ahead: %v", steps)
	}
}
