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
	*f.at, err = parseTimeOrAge(text, time.Now())
	return err
}

// parseTimeOrAge reads a time in the zone of now, unless it names another. An empty text is the zero time.
func parseTimeOrAge(text string, now time.Time) (time.Time, error) {
	text = strings.ToUpper(strings.TrimSpace(text))
	switch text {
	case "":
		return time.Time{}, nil
	case "TODAY":
		text = now.Format(time.DateOnly)
	case "YESTERDAY":
		text = now.AddDate(0, 0, -1).Format(time.DateOnly)
	}

	if age, err := time.ParseDuration(strings.ToLower(text)); err == nil {
		return now.Add(-age.Abs()), nil
	}
	if days, err := strconv.ParseUint(strings.Trim(text, "-D"), 10, 16); err == nil && strings.HasSuffix(text, "D") {
		return now.AddDate(0, 0, -int(days)), nil
	}
	if at, err := time.Parse(time.RFC3339, text); err == nil {
		return at, nil
	}

	text = strings.TrimRight(strings.Replace(text, "T", " ", 1), "-: ")
	for _, layout := range []string{time.DateTime, "2006-01-02 15:04", "2006-01-02 15", time.DateOnly, "2006-01", "2006"} {
		if at, err := time.ParseInLocation(layout, text, now.Location()); err == nil {
			return at, nil
		}
	}
	return time.Time{}, errors.New("want a time such as 2026-03-01 14:30:00, or an age such as 2h or 7d")
}
