package timeline

import (
	"testing"
	"time"
)

var start = time.Date(2026, 1, 1, 0, 0, 17, 0, time.UTC)

// The history holds 32,768 events, far fewer than the changes of these three days.
func TestIndexIsDatedToTheHour(t *testing.T) {
	const perMinute, minutes = 100, 3 * 24 * 60
	value := ""
	for minute := 1; minute <= minutes; minute++ {
		if v, due := extend(value, uint64(minute*perMinute), start.Add(time.Duration(minute)*time.Minute)); due {
			value = v
		}
	}
	for minute := 2; minute < minutes-60; minute += 7 {
		at := start.Add(time.Duration(minute) * time.Minute)
		after, before := between(value, uint64(minute*perMinute))
		if at.Before(after) || at.After(before) || before.Sub(after) > time.Hour {
			t.Fatalf("a change at %v is dated between %v and %v", at, after, before)
		}
	}
	if after, before := between(value, 1); !after.IsZero() || before.IsZero() {
		t.Errorf("before the first mark: %v, %v", after, before)
	}
	if after, before := between(value, minutes*perMinute+1); after.IsZero() || !before.IsZero() {
		t.Errorf("after the last mark: %v, %v", after, before)
	}
}

func TestOldMarksAreThinnedOut(t *testing.T) {
	var marks []mark
	for hour := range 9000 {
		marks = append(marks, mark{uint64(hour+1) * 100_000, start.Unix()/60 + int64(hour)*60})
	}
	value, _ := extend(encode(marks), 1<<40, start.Add(9000*time.Hour))
	kept := decode(value)
	if len(value) > maxBytes || kept[0] != marks[0] {
		t.Errorf("%d bytes, first mark %v", len(value), kept[0])
	}
	if after, before := between(value, marks[8000].index); before.Sub(after) > 61*time.Minute {
		t.Errorf("a recent change is dated between %v and %v", after, before)
	}
}

func TestMarksInTheFutureAreDropped(t *testing.T) {
	value, _ := extend("", 1000, start)
	if value, due := extend(value, 10, start.Add(time.Minute)); !due || len(decode(value)) != 1 || decode(value)[0].index != 10 {
		t.Errorf("after the log index went back: %q, %v", value, due)
	}
}
