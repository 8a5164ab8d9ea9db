package locate

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"murder/internal/mbox"
)

// fencedMap has alice on a fenced backend until a time.
type fencedMap struct {
	mbox.View
	until time.Time
}

func (m fencedMap) Fenced(mbox.Server) bool        { return time.Now().Before(m.until) }
func (fencedMap) Get(mbox.Name) (mbox.Entry, bool) { return onBe2, true }

type fencedDirectory struct {
	view    fencedMap
	running bool
}

func (d fencedDirectory) View() mbox.View                       { return d.view }
func (fencedDirectory) Barrier(context.Context) (uint64, error) { return 0, nil }
func (d fencedDirectory) Expedite(mbox.Name) bool               { return d.running }

func TestFindWaitsForAFailover(t *testing.T) {
	for name, c := range map[string]struct {
		takes, waits time.Duration
		running      bool
		want         Status
	}{
		"switched":    {takes: time.Second, waits: time.Second, running: true, want: Found},
		"too long":    {takes: time.Minute, waits: SessionWait, running: true, want: Fenced},
		"not running": {takes: time.Minute, want: Fenced},
	} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			l := Locator{Directory: fencedDirectory{fencedMap{until: began.Add(c.takes)}, c.running}}
			if r := l.Find(t.Context(), alice); r.Status != c.want || time.Since(began) != c.waits {
				t.Errorf("%s: %+v after %v", name, r, time.Since(began))
			}
		})
	}
}
