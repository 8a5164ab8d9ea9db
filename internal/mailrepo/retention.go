package mailrepo

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"
)

const (
	sweepEvery = 7 * 24 * time.Hour
	// completeDays is of how many days every run is kept.
	completeDays = 2
)

// Policy says which runs are kept, and how much is read back.
type Policy struct{ KeepDays, KeepMonths, VerifyPercent int }

// kept chooses among runs, oldest first. It counts only the days and months that have a run, so neither an outage nor a wrong
// clock makes backups expire. Runs in the future are all kept.
func (p Policy) kept(times []time.Time, now time.Time) []time.Time {
	past, future := SplitRuns(times, now)
	kept := slices.Clone(future)

	var days, months int
	var later time.Time
	for _, t := range slices.Backward(past) {
		lastOfMonth := t.Year() != later.Year() || t.Month() != later.Month()
		lastOfDay := lastOfMonth || t.Day() != later.Day()
		if lastOfMonth {
			months++
		}
		if lastOfDay {
			days++
		}

		if days <= min(completeDays, max(p.KeepDays, 1)) || lastOfDay && days <= p.KeepDays || lastOfMonth && months <= p.KeepMonths {
			kept = append(kept, t)
		}
		later = t
	}

	slices.SortFunc(kept, time.Time.Compare)
	return kept
}

// sample returns the next share of the accounts after an ID, in rotation.
func (p Policy) sample(accounts []Entry, after string) []Entry {
	sorted := slices.DeleteFunc(slices.Clone(accounts), func(e Entry) bool { return e.Index == "" })
	slices.SortFunc(sorted, func(a, b Entry) int { return cmp.Compare(a.ID, b.ID) })

	start := max(slices.IndexFunc(sorted, func(e Entry) bool { return e.ID > after }), 0)
	count := min((len(sorted)*p.VerifyPercent+99)/100, len(sorted))
	return slices.Concat(sorted[start:], sorted[:start])[:count]
}

// Maintain follows a run of all accounts. It verifies a share of them, and sweeps once a week.
func (r *Repository) Maintain(ctx context.Context, run *Run, p Policy, now time.Time) error {
	health, err := r.Health(ctx)
	if err != nil {
		return err
	}

	if sample := p.sample(run.Accounts, health.Verified); len(sample) > 0 {
		faults, err := r.Verify(ctx, sample, nil)
		if err != nil {
			return errors.Join(err, r.Report(ctx, faults))
		}
		err = r.changeHealth(ctx, func(h *Health) {
			h.add(faults)
			h.Verified = sample[len(sample)-1].ID
		})
		if err != nil {
			return err
		}
	}

	if now.Sub(health.Swept).Abs() < sweepEvery {
		return nil
	}
	return r.Sweep(ctx, p, now)
}
