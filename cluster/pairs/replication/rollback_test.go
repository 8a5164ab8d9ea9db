package replication

import (
	"testing"
	"time"

	"murder/fsm"
	"murder/internal/mbox"
)

func TestPointFollowsTheReplicasCounter(t *testing.T) {
	h := newMonitor(t).host
	create := func(name mbox.Name, at int64) uint64 {
		wantSuccess(t, h.Propose(t.Context(), fsm.MailboxWrite{At: at, Write: mbox.Write{Kind: mbox.Activate, Name: name, Location: "be1!p"}}))
		return h.State().Index()
	}
	first, second := create("user.jane", 1000), create("user.kim", 2000)
	create("user.lee", 3000) // beforeLostReuse has kept the index before this
	recorded := Point{Index: second, Time: time.UnixMilli(9000_999)}

	for name, c := range map[string]struct {
		counter int64
		want    Point
	}{
		"the recorded marker":    {9000_000, recorded},
		"a later marker":         {9006_000, recorded},
		"in milliseconds":        {9000_999, recorded},
		"earlier in that second": {9000_500, Point{RolledBack: true, Index: second, Time: time.UnixMilli(8700_500)}},
		"the previous marker":    {8998_000, Point{RolledBack: true, Index: second, Time: time.Unix(8698, 0)}},
		"shortly after a change": {2100_000, Point{RolledBack: true, Index: first, Time: time.Unix(1800, 0)}},
		"before the history":     {900_000, Point{RolledBack: true, Time: time.Unix(600, 0)}},
		"no marker":              {0, Point{RolledBack: true}},
	} {
		if got := recorded.limitTo(h.State(), c.counter); got != c.want {
			t.Errorf("%s: got %+v, want %+v", name, got, c.want)
		}
	}
}
