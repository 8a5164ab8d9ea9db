package migration

import (
	"testing"
	"time"

	"murder/fsm"
	"murder/internal/mbox"
)

// Of a name's unheard writes the one counts that the master has acknowledged last, until a later dump tells better.
func TestLastWordCounts(t *testing.T) {
	t.Parallel()
	g, now := &Gate{}, time.Now()
	g.follower.init()
	done := make([]fsm.Result, 1)
	g.noteUnheard([]mbox.Write{{Kind: mbox.Delete, Name: "user.a"}}, done, now)
	g.noteUnheard([]mbox.Write{{Kind: mbox.Activate, Name: "user.a", Location: "be1!p"}}, done, now.Add(-time.Second))
	if u, ok := g.unheard["user.a"]; !ok || u.State != mbox.Absent {
		t.Errorf("unheard: %+v", g.unheard)
	}
	for _, later := range []time.Duration{-time.Second, time.Second} {
		r := &receiver{gate: g, dump: newDump(0), begun: now.Add(later)}
		if err := r.Complete(); err != nil || (len(g.unheard) == 0) != (later > 0) {
			t.Errorf("after a dump %v later: %+v (%v)", later, g.unheard, err)
		}
	}
}
