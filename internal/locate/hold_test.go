package locate

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"murder/internal/mbox"
)

// heldMap holds alice until a time, and has her on be2 from then on.
type heldMap struct {
	mbox.View
	until time.Time
}

func (m heldMap) MoveState(mbox.Name) (open, held bool) { return true, time.Now().Before(m.until) }

func (m heldMap) Get(name mbox.Name) (mbox.Entry, bool) {
	if _, held := m.MoveState(name); held {
		return absent, false // as for a shared mailbox that was renamed at the source
	}
	return onBe2, true
}

type heldDirectory struct{ heldMap }

func (d heldDirectory) View() mbox.View                       { return d.heldMap }
func (heldDirectory) Barrier(context.Context) (uint64, error) { return 0, mbox.ErrUnavailable }

func TestFindWaitsForAHold(t *testing.T) {
	for name, c := range map[string]struct {
		hold, waits time.Duration
		giveUp      bool
		want        Status
	}{
		"released": {hold: time.Second, waits: time.Second, want: Found},
		"too long": {hold: time.Minute, waits: SessionWait, want: Moving},
		"given up": {hold: time.Minute, giveUp: true, want: Moving},
	} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			l := Locator{Directory: heldDirectory{heldMap{until: began.Add(c.hold)}}, GiveUp: func() bool { return c.giveUp }}
			if r := l.Find(t.Context(), alice); r.Status != c.want || time.Since(began) != c.waits {
				t.Errorf("%s: %+v after %v", name, r, time.Since(began))
			}
		})
	}
}

func TestEvictCutsOnlyBusySessions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var left, cut bool
		idle := Occupant{Leave: func() { left = true }, Cut: func() { t.Error("an idle session was cut") }, Gone: func() bool { return left }}
		busy := Occupant{Leave: func() {}, Cut: func() { cut = true }, Gone: func() bool { return cut }}
		began := time.Now()
		if err := Evict(t.Context(), []Occupant{idle, busy}); err != nil || !cut || time.Since(began) < evictGrace {
			t.Errorf("cut %v after %v: %v", cut, time.Since(began), err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), 2*evictGrace)
		defer cancel()
		stuck := Occupant{Leave: func() {}, Cut: func() {}, Gone: func() bool { return false }}
		if Evict(ctx, []Occupant{stuck}) == nil {
			t.Error("a session that stays was confirmed as gone")
		}
	})
}
