package bulk

import (
	"testing"
	"time"
)

func TestPartsFitTheReplica(t *testing.T) {
	for _, latency := range []time.Duration{0, 50 * time.Millisecond, 300 * time.Millisecond} {
		for _, rate := range []int64{2 << 20, 20 << 20, 60 << 20} {
			var s Sizer
			var took time.Duration
			for range 20 {
				took = latency + time.Duration(s.Limit())*time.Second/time.Duration(rate)
				s.Record(s.Limit(), took)
			}
			if took = took.Round(10 * time.Millisecond); took < max(minTime, 2*latency) || took > maxTime {
				t.Errorf("at a latency of %v and a rate of %d, a part takes %v", latency, rate, took)
			}
		}
	}
}

func TestPartsHaveLimits(t *testing.T) {
	for took, want := range map[time.Duration]int64{0: maxPart, time.Hour: minPart} {
		var s Sizer
		for range 20 {
			s.Record(s.Limit(), took)
		}
		if s.Limit() != want {
			t.Errorf("after parts of %v: got %d, want %d", took, s.Limit(), want)
		}
	}
}
