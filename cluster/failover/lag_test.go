package failover

import (
	"strings"
	"testing"
	"time"

	"murder/fsm"
)

func TestLag(t *testing.T) {
	g, start := gaps{}, time.Unix(1700000000, 0)
	for _, step := range []struct {
		what             string
		second           int
		backend, replica position
		want             Lag
	}{
		{"equal", 0, position{5, 9}, position{5, 9}, Lag{}},
		{"the replica was read later", 2, position{5, 9}, position{6, 10}, Lag{}},
		{"a delivery", 4, position{7, 11}, position{6, 10}, Lag{Users: 1, Messages: 1}},
		{"steady writes", 6, position{9, 13}, position{8, 12}, Lag{Users: 1, Messages: 1}},
		{"replication stops", 66, position{12, 16}, position{8, 12}, Lag{Users: 1, Messages: 4, Seconds: 60}},
		{"only flags are left", 68, position{12, 17}, position{12, 16}, Lag{Users: 1}},
		{"caught up", 70, position{12, 17}, position{12, 17}, Lag{}},
	} {
		now := start.Add(time.Duration(step.second) * time.Second)
		if g.observe("user.jane", step.backend, step.replica, now); g.sum(now) != step.want {
			t.Errorf("%s: %#v, want %#v", step.what, g.sum(now), step.want)
		}
	}
	g.observe("user.kim", position{2, 3}, position{}, start)
	g.observe("user.kim.Sent", position{1, 2}, position{}, start)
	if got, want := g.sum(start), (Lag{Users: 1, Messages: 3}); got != want {
		t.Errorf("a user whom the replica lacks: %#v, want %#v", got, want)
	}
}

func TestLagAfterALeaderChange(t *testing.T) {
	at := time.Unix(1700000000, 0)
	behind := Lag{Users: 3, Messages: 50, Measured: at, Complete: true}
	for _, c := range []struct {
		what         string
		own, earlier Lag
		want         string
	}{
		{"never measured", Lag{BackendError: "down"}, Lag{}, "unknown"},
		{"partly measured", Lag{Measured: at, BackendError: "down"}, Lag{}, "unknown"},
		{"the replica was up to date", Lag{BackendError: "down"}, Lag{Measured: at, Complete: true}, "unknown"},
		{"the replica was behind", Lag{BackendError: "down"}, behind, "at least 50 messages"},
		{"a part of that was found again", Lag{Users: 1, Messages: 2, Measured: at, BackendError: "down"}, behind, "at least 50 messages"},
		{"more was found", Lag{Users: 1, Messages: 70, Measured: at, BackendError: "down"}, behind, "at least 70 messages"},
		{"the backend is being compared", Lag{Measured: at}, behind, "unknown"},
		{"the replica has caught up", Lag{Measured: at, Complete: true, BackendError: "down"}, behind, "not known to be behind"},
	} {
		lag := c.own.orEarlier(c.earlier)
		plan := describeFailover(fsm.New().View(), Report{Status: Status{Lag: &lag}}, false, true, nil)
		if !strings.Contains(lag.String(), c.want) || !strings.Contains(plan, c.want) {
			t.Errorf("%s: want %q in %q, and in:\n%s", c.what, c.want, lag, plan)
		}
	}
}
