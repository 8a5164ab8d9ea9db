package replica

import (
	"testing"
	"time"
)

func TestStall(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct {
		name string
		at   func(second uint64) (applied, leader uint64, known bool)
		want time.Duration // after 30 s
	}{
		{"idle", func(uint64) (uint64, uint64, bool) { return 5, 5, true }, 0},
		{"behind but advancing", func(s uint64) (uint64, uint64, bool) { return s, 1000 + s, true }, 0},
		{"one entry behind", func(uint64) (uint64, uint64, bool) { return 5, 6, true }, 30 * time.Second},
		{"moving back and forth", func(s uint64) (uint64, uint64, bool) { return 50 - s%2*10, 60, true }, 30 * time.Second},
		{"a write after a long idle time", func(s uint64) (uint64, uint64, bool) { return 5, 5 + s/29, true }, 0},
		{"caught up", func(s uint64) (uint64, uint64, bool) { return 5 + s/30, 6, true }, 0},
		{"the leader is lost", func(s uint64) (uint64, uint64, bool) { return 5, 6, s < 20 }, 0},
		{"the leader has just returned", func(s uint64) (uint64, uint64, bool) { return 5, 6, s < 2 || s > 28 }, 0},
	} {
		var s Stall
		start := time.Now()
		for second := range uint64(31) {
			if applied, leader, known := tc.at(second); known {
				s.Observe(applied, leader, start.Add(time.Duration(second)*time.Second))
			}
		}
		if got := s.Duration(start.Add(30 * time.Second)); got != tc.want {
			t.Errorf("%s: stalled for %s, want %s", tc.name, got, tc.want)
		}
	}
}
