package console

import (
	"strings"
	"testing"
	"time"

	"murder/cluster/admin"
)

func TestTraceDaysIncludeTheLastOne(t *testing.T) {
	since, until, err := tracePeriod("2026-03-01 14:30", "2026-03-01")
	if got := since.Format(time.DateTime) + until.Format(" "+time.DateTime); err != nil || got != "2026-03-01 14:30:00 2026-03-01 23:59:59" {
		t.Errorf("got %s (%v)", got, err)
	}

	for _, days := range [][2]string{{"today", "2026-03-01"}, {"", "2026-02-30"}, {"2026-03-02", "2026-03-01"}} {
		if _, _, err := tracePeriod(days[0], days[1]); err == nil {
			t.Errorf("%q is accepted", days)
		}
	}
}

func TestTracePageWarns(t *testing.T) {
	t.Parallel()
	s := newSite(t, true)
	s.traced = admin.Trace{Deliveries: []admin.Delivery{{Result: "delivered", DuplicateOf: time.Now()}}, Warnings: []string{"It timed out."}}
	wantAll(t, s.text("/trace?to=jane"), "dropped it as a duplicate", "It timed out.")

	s.traced = admin.Trace{TimedOut: true}
	wantAll(t, s.text("/trace?to=jane"), "The search is incomplete")
}

func TestTracePageOffersNoAutomaticRefresh(t *testing.T) {
	t.Parallel()
	if text := newSite(t, true).text("/trace?to=jane"); !strings.Contains(text, "Refresh") || strings.Contains(text, "every 10") {
		t.Errorf("got %s", text)
	}
}

func TestTracePeriodIncludesItsLastMinute(t *testing.T) {
	since, until, err := tracePeriod("2026-03-01 14:30", "2026-03-01 14:30")
	if err != nil || until.Sub(since) != time.Minute-time.Nanosecond {
		t.Errorf("got %v to %v, %v", since, until, err)
	}
}
