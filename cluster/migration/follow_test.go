package migration

import (
	"testing"
	"testing/synctest"
	"time"

	"murder/cluster/admin"
	"murder/cluster/peer/outcome"
	"murder/internal/mbox"
)

// Who asks waits while the old master may soon be followed, and is refused at once while it is away.
func TestBehind(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		state string
		lost  time.Duration // 0: never
		waits bool
	}{
		{admin.StreamConnecting, 0, true}, {admin.StreamBroken, time.Second, true}, {admin.StreamBroken, time.Minute, false},
		{admin.StreamConnecting, time.Minute, false}, {admin.StreamDump, time.Minute, true},
	} {
		g := &Gate{}
		g.state = c.state
		if c.lost > 0 {
			g.lost = time.Now().Add(-c.lost)
		}
		if waits := outcome.ClassOf(g.behind()) == outcome.ClassNotProposed; waits != c.waits {
			t.Errorf("%s, lost for %v: waits %v, want %v", c.state, c.lost, waits, c.waits)
		}
	}
	g := &Gate{}
	if g.state = admin.StreamFollowing; g.behind() != nil {
		t.Error(g.behind())
	}
}

// A write that has waited in vain for a master that hangs is refused, not tried again. One that failed at once is tried again, and
// so is one that waited for our own dump.
func TestNobodyWaitsTwice(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		state   string
		waited  time.Duration
		refused bool
	}{{admin.StreamFollowing, waitedLong, true}, {admin.StreamFollowing, 0, false}, {admin.StreamDump, waitedLong, false}} {
		synctest.Test(t, func(t *testing.T) {
			g := &Gate{}
			g.state, g.line = c.state, t.Context()
			err := g.unanswered(time.Now().Add(-c.waited), 0, mbox.ErrUnavailable)
			if refused := outcome.ClassOf(err) == outcome.ClassRefused; refused != c.refused {
				t.Errorf("%+v: %v", c, err)
			}
		})
	}
}
