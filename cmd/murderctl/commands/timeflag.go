package commands

import (
	"errors"
	"strconv"
	"strings"
	"time"
)

// timeFlag is a flag whose value is a time, or an age such as 2h.
type timeFlag struct{ at *time.Time }

// Type implements pflag.Value.
func (timeFlag) Type() string { return "time" }

// String implements pflag.Value.
func (f timeFlag) String() string {
	if f.at.IsZero() {
		return ""
	}
	return f.at.Format(time.RFC3339)
}

// Set implements pflag.Value.
func (f timeFlag) Set(text string) (err error) {
	*f.at, _, err = parseTimeOrAge(text, time.Now())
	return err
}

// untilFlag is a timeFlag that includes the whole month, day or minute that it names.
type untilFlag struct{ timeFlag }

// Set implements pflag.Value.
func (f untilFlag) Set(text string) (err error) {
	_, *f.at, err = parseTimeOrAge(text, time.Now())
	return err
}

// timeLayouts have the length of the period that each one names.
var timeLayouts = []struct {
	layout       string
	months, days int
	length       time.Duration
}{
	{layout: time.RFC3339, length: time.Second},
	{layout: "2006-01-02T15:04:05", length: time.Second},
	{layout: "2006-01-02T15:04", length: time.Minute},
	{layout: "2006-01-02T15", length: time.Hour},
	{layout: time.DateOnly, days: 1},
	{layout: "2006-01", months: 1},
	{layout: "2006", months: 12},
}

// parseTimeOrAge returns the first and last instant of a time, in the zone of now unless it names another. An age is one instant,
// and an empty text is the zero time.
func parseTimeOrAge(text string, now time.Time) (first, last time.Time, _ error) {
	text = strings.ToUpper(strings.TrimSpace(text))
	switch text {
	case "":
		return first, last, nil
	case "TODAY":
		text = now.Format(time.DateOnly)
	case "YESTERDAY":
		text = now.AddDate(0, 0, -1).Format(time.DateOnly)
	}

	if age, err := time.ParseDuration(strings.ToLower(text)); err == nil {
		at := now.Add(-age.Abs())
		return at, at, nil
	}
	if days, err := strconv.ParseUint(strings.Trim(text, "-D"), 10, 16); err == nil && strings.HasSuffix(text, "D") {
		at := now.AddDate(0, 0, -int(days))
		return at, at, nil
	}

	text = strings.Join(strings.Fields(strings.TrimRight(text, "-: T")), "T")
	for _, l := range timeLayouts {
		at, err := time.ParseInLocation(l.layout, text, now.Location())
		switch {
		case err != nil:
		case at.Nanosecond() != 0:
			return at, at, nil
		case l.length != 0: // without AddDate, which can change a time in the hour that repeats in autumn
			return at, at.Add(l.length - time.Nanosecond), nil
		default:
			return at, at.AddDate(0, l.months, l.days).Add(-time.Nanosecond), nil
		}
	}
	return first, last, errors.New("want a time such as 2026-03-01 14:30:00, or an age such as 2h or 7d")
}
