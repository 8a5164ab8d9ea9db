package identity

import "testing"

// A mark without an index, and one of a copy that went further than the snapshot, judge the copy.
func TestJudged(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		id       Identity
		snapshot uint64
		want     bool
	}{
		{Identity{}, 5, false},
		{Identity{Diverged: true}, 5, true},
		{Identity{Diverged: true, DivergedAt: 5}, 0, true},
		{Identity{Diverged: true, DivergedAt: 5}, 5, true},
		{Identity{Diverged: true, DivergedAt: 5}, 6, false},
	} {
		if got := c.id.Judged(c.snapshot); got != c.want {
			t.Errorf("%+v, beginning with %d: %v", c.id, c.snapshot, got)
		}
	}
}
