package capacity

import (
	"slices"
	"time"

	"murder/internal/hostcall"
)

const (
	day         = 24 * time.Hour // between samples, so that the time of day and the nightly cyr_expire cancel out
	keptSamples = 8
	// burstDays is on how many days a move or an import may add mail without changing the forecast. One that lasts only
	// minutes can still span two.
	burstDays   = 2
	maxDaysLeft = 3650 // also without growth
)

// history has a server's daily samples, the oldest first. It is stored as a setting.
type history []sample

type sample struct {
	At   int64                `json:"at"`   // Unix time
	Used map[string][2]uint64 `json:"used"` // bytes and inodes, by option
}

// with adds a sample if one is due. It drops those that are not recent, or from a clock that was ahead.
func (h history) with(now time.Time, dirs []directory) history {
	age := func(s sample) time.Duration { return now.Sub(time.Unix(s.At, 0)) }
	h = slices.DeleteFunc(h, func(s sample) bool { return age(s) > 2*keptSamples*day || age(s) < -day })
	if len(h) > 0 && age(h[len(h)-1]) < day {
		return h
	}

	next := sample{At: now.Unix(), Used: map[string][2]uint64{}}
	for _, d := range dirs {
		next.Used[d.Option] = [2]uint64{d.Bytes.Used, d.Inodes.Used}
	}
	return append(h[max(len(h)+1-keptSamples, 0):], next)
}

// daysLeft returns when the bytes or the inodes run out at the median daily growth, or nil if there are too few samples.
func (h history) daysLeft(d directory) *float64 {
	days := float64(maxDaysLeft)
	for i, usage := range []hostcall.Usage{d.Bytes, d.Inodes} {
		var rates []float64
		for n := 1; n < len(h); n++ {
			before, had := h[n-1].Used[d.Option]
			after, has := h[n].Used[d.Option]
			if had && has {
				rates = append(rates, (float64(after[i])-float64(before[i]))*day.Seconds()/float64(h[n].At-h[n-1].At))
			}
		}
		if len(rates) <= burstDays {
			return nil
		}

		slices.Sort(rates)
		if rate := rates[min(len(rates)/2, len(rates)-1-burstDays)]; rate > 0 && total(usage) > 0 {
			days = min(days, float64(usage.Free)/rate)
		}
	}
	return &days
}
