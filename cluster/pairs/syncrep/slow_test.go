package syncrep

import (
	"context"
	"testing"
	"time"
)

func TestSlowPairIsAProblem(t *testing.T) {
	// Each barrier is quick, slow or failed.
	for barriers, want := range map[string]int{"ss": 0, "sss": 1, "qqqqsqss": 1, "ssssq": 1, "ssssqq": 0, "sssfs": 0} {
		var times testTimes
		for _, kind := range barriers {
			times.add(map[rune]time.Duration{'s': 2 * time.Second}[kind], map[rune]error{'f': context.DeadlineExceeded}[kind])
		}
		if got := times.findings("a", "b"); len(got) != want {
			t.Errorf("%s: %+v", barriers, got)
		}
	}
}
