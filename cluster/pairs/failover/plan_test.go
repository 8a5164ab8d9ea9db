package failover

import (
	"testing"
	"time"

	"murder/cluster/pairs/replication"
	"murder/fsm"
)

func TestLossAccordingToAStoredPoint(t *testing.T) {
	at := time.Date(2026, 1, 2, 3, 4, 0, 0, time.UTC)
	seen := at.Add(2500 * time.Millisecond)
	const (
		when    = " when a last responded, at 2026-01-02 03:04:02 UTC.\n"
		bounded = "The replica was at most 3s behind" + when + "Mail that arrived after 2026-01-02 03:04:00 UTC can be missing"
		unknown = "The replica's lag is unknown. Any amount of mail can be missing."
		unbound = "The replica was behind by an unknown amount" + when + unknown
	)

	for name, c := range map[string]struct {
		point replication.Point
		mode  fsm.SyncMode
		want  string
	}{
		"asynchronous": {replication.Point{Time: at, Seen: seen}, fsm.SyncOff, bounded + "."},
		"synchronous": {replication.Point{Time: at, Seen: seen}, fsm.SyncRequire,
			bounded + ", unless a frontend acknowledged it while the pair was protected (require)."},
		"diverged":       {replication.Point{Time: at, Seen: seen, Diverged: true}, fsm.SyncRequire, unbound},
		"never compared": {replication.Point{Seen: seen}, fsm.SyncRequire, unbound},
		"never measured": {replication.Point{}, fsm.SyncRequire, unknown},
	} {
		if got := describeLoss("a", c.point.Lag(), c.mode); got != c.want {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}
