package admin

import (
	"slices"
)

// WithoutRepeats drops the findings that another one already covers. It is for people: scripts get all findings, because
// they may select them by kind.
func WithoutRepeats(found []Finding) []Finding {
	found = slices.Clone(found)
	outages := make(map[string]*Finding)
	lastVoter := false
	for i, f := range found {
		if f.Outage {
			outages[f.Subject] = &found[i]
		}
		if f.Kind == "quorum" && f.CausedBy != "" {
			lastVoter = true
		}
	}

	for _, f := range found {
		if outage := outages[f.PartOf]; outage != nil {
			outage.absorb(f)
		}
	}
	found = slices.DeleteFunc(found, func(f Finding) bool {
		covered := outages[f.CausedBy] != nil || outages[f.PartOf] != nil
		return covered || lastVoter && f.Kind == "quorum" && f.Urgency == UrgencyToday
	})

	return mostUrgentFirst(found)
}

// mostUrgentFirst sorts again, because a part may have made its outage urgent.
func mostUrgentFirst(found []Finding) []Finding {
	later := map[string]int{UrgencyToday: 1, UrgencyNote: 2}
	slices.SortStableFunc(found, func(a, b Finding) int { return later[a.Urgency] - later[b.Urgency] })
	return found
}

// absorb adds a consequence to an outage. The outage has the repair, so it takes only the part's other ways out.
func (f *Finding) absorb(part Finding) {
	f.Detail, f.Impact = f.Detail+"; "+part.Detail, joinSet(" ", f.Impact, part.Impact)
	if part.Urgency == UrgencyNow {
		f.Urgency = UrgencyNow
	}

	other := slices.IndexFunc(part.Steps, func(s Step) bool { return s.Condition != "" })
	if other >= 0 && f.Failover.Command == "" {
		f.Advise(slices.Concat(f.Steps, part.Steps[other:])...)
	}
}

// withoutConsequences is for monitoring. An outage is one problem, as severe as the worst of its consequences.
func withoutConsequences(found []Finding) []Finding {
	found = slices.Clone(found)
	outages := make(map[string]*Finding)
	for i, f := range found {
		if f.Outage && f.Level == LevelProblem {
			outages[f.Subject] = &found[i]
		}
	}

	for _, f := range found {
		switch whole, cause := outages[f.PartOf], outages[f.CausedBy]; {
		case whole != nil:
			whole.absorb(f)
		case cause != nil && f.Severity() == SiteCritical && cause.Severity() != SiteCritical:
			cause.absorb(f)
		}
	}
	covered := func(f Finding) bool { return outages[f.PartOf] != nil || outages[f.CausedBy] != nil }
	return mostUrgentFirst(slices.DeleteFunc(found, covered))
}
