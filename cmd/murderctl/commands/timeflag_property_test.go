package commands

import (
	"fmt"
	"testing"
	"time"

	"murder/test/kit/seed"
)

func TestAnyTimeOrAgeIsReadExactly(t *testing.T) {
	r := seed.Rand(t)
	for range 200 {
		zone := time.FixedZone("", (r.IntN(25)-12)*3600)
		now, at := time.Unix(2e9, 0).In(zone), time.Unix(r.Int64N(2e9), 0).In(zone)
		date, days := at.Format(time.DateOnly), r.IntN(1000)

		for text, want := range map[string]time.Time{
			now.Sub(at).String():                               at,
			at.Sub(now).String():                               at,
			fmt.Sprint(days, "d"):                              now.AddDate(0, 0, -days),
			at.UTC().Format(time.RFC3339):                      at,
			at.Format(time.DateTime):                           at,
			at.Format("2006-01-02t15:04"):                      at.Truncate(time.Minute),
			fmt.Sprint(date, " ", at.Hour()):                   at.Truncate(time.Hour),
			fmt.Sprint(date, " ", at.Hour(), at.Format(":04")): at.Truncate(time.Minute),
			date: time.Date(at.Year(), at.Month(), at.Day(), 0, 0, 0, 0, zone),
		} {
			if got, _, err := parseTimeOrAge(text, now); err != nil || !got.Equal(want) {
				t.Fatalf("%q: got %v, %v; want %v", text, got, err, want)
			}
		}
	}
}
