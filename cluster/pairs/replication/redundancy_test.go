package replication

import (
	"errors"
	"strings"
	"testing"
	"time"

	"murder/cluster/admin"
	"murder/fsm"
)

func TestWhetherAReplicaWorks(t *testing.T) {
	at, one := time.Unix(1e9, 0), Names{1, "user.kim", "user.kim"}
	pair := func(lag Lag) Facts { return Facts{Replica: "be2", Lag: &lag} }
	replaced := fsm.Pair{State: fsm.PairFailedOver, Partner: "be1"}

	for name, c := range map[string]struct {
		facts       Facts
		state, next string
	}{
		"never had one":           {Facts{}, "", ""},
		"current":                 {pair(Lag{Reached: at, Seconds: 6}), RedundancyOK, ""},
		"the backend is dead":     {pair(Lag{Reached: at, BackendError: "refused"}), RedundancyOK, ""},
		"a new leader":            {Facts{Replica: "be2"}, RedundancyMeasuring, ""},
		"a switchover":            {pair(Lag{measuring: true}), RedundancyMeasuring, ""},
		"a start after an hour":   {pair(Lag{Reached: at, Seconds: 3600, measuring: true}), RedundancyMeasuring, ""},
		"far behind":              {pair(Lag{Reached: at, Seconds: 300}), RedundancyLost, "on be1, check that sync_client"},
		"an unknown lag":          {pair(Lag{}), RedundancyLost, "murderctl backend check be1"},
		"no admin login":          {pair(Lag{BackendError: "no move.authname"}), RedundancyLost, "murderctl backend check be1"},
		"cut off from the leader": {pair(Lag{Reached: at, BackendError: "timeout", reachedBy: "f1"}), RedundancyLost, "murderctl backend check be1"},
		"dead":                    {pair(Lag{Reached: at, ReplicaError: "refused", measuring: true}), RedundancyLost, "murderctl backend check be2"},
		"stopped":                 {pair(Lag{Reached: at, Stopped: "why", remedy: new(remedyOf("", admin.Do("start it")))}), RedundancyLost, "start it"},
		"no first copy":           {pair(Lag{Diverged: one}), RedundancyLost, "on be1, copy them: " + admin.CyrusCommand("sync_client", "-L -A")},
		"a lost spool":            {pair(Lag{Diverged: one, Stopped: "why", SpoolError: "lost", spoolRemedy: "mount"}), RedundancyLost, "mount"},
		"a failover":              {Facts{Predecessor: "be2", PredecessorPair: replaced}, RedundancyLost, "murderctl backend return be2 --rejoin"},
		"a return waits":          {Facts{Predecessor: "be2", PredecessorPair: replaced, Rejoining: true}, RedundancyLost, "see what the return of be2 waits for: murderctl backend replica list"},
		"the old server is gone":  {Facts{Predecessor: "be2"}, RedundancyLost, "murderctl backend token NAME --replica-of be1"},
		"it requires one": {Facts{Predecessor: "be2", Sync: fsm.SyncRequire}, RedundancyLost, "murderctl backend token NAME --replica-of be1, " +
			"then on a new machine: murderctl backend join TOKEN; if one copy of its mail is enough: murderctl backend replica sync be1 off, then murderctl backend replica remove be1"},
	} {
		c.facts.Backend = "be1"
		if r := Judge(c.facts); r.State != c.state || !strings.HasPrefix(admin.Sentence(r.next.steps), c.next) {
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
	w := &watcher{Monitor: m, backend: "be1", replica: "be2", point: Point{Time: now, Seen: now}}
	after := func(d time.Duration, err error, want string) {
		t.Helper()
		now = now.Add(d)
		w.progress.awaited = now
		w.responded(err)
		if r := Judge(Facts{Replica: "be2", Lag: w.measurement()}); r.State != want {
			t.Errorf("%+v, want %s", r, want)
		}
	}

	after(time.Hour, &serverError{"be1", errors.New("refused")}, RedundancyOK)
	after(time.Hour, nil, RedundancyMeasuring)
	after(measuringGrace, nil, RedundancyLost)
}

func TestStepsNameTheMailbox(t *testing.T) {
	found := otherFindings("be1", "be2", &Lag{Stale: namesOf([]string{"user.ann", "old, too"})})
	if got := found[0].Next; got != "murderctl mailbox delete-copy 'old, too' --at be2" {
		t.Errorf("got %s", got)
	}

	steps := otherFindings("be1", "be2", &Lag{Ahead: namesOf([]string{"user.ann"})})[0].Steps
	if steps[0].Host != "be1" || steps[1].Host != "be1" || !strings.HasPrefix(steps[3].Condition, "if user.ann was") {
		t.Errorf("for a replica that is ahead: %v", steps)
	}
}
