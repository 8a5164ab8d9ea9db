package relay

import "testing"

func TestCounterFormats(t *testing.T) {
	suffix := counterSuffix("be1")
	for marker, want := range map[string]int64{
		CounterMarker("be1", 1798835265_007, "abc"): 1798835265_007,
		CounterMarker("be2", 1798835265_007, "abc"): 0,
		"m1798835265-007_abc" + suffix:              1798835265_007,
		"m1798835265-234567234567" + suffix:         1798835265_000, // as 0.5.0 writes it
		"m1798835265-abc":                           0,
	} {
		if got := Counter("be1", marker); got != want {
			t.Errorf("%s: got %d, want %d", marker, got, want)
		}
	}
}
