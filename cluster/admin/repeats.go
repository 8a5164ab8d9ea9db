package admin

import (
	"slices"
	"strings"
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
		olderNodeSaysSo := f.Verdict == "" && f.Kind == "node" && strings.Contains(f.Impact, "One more failure")
		if f.Kind == "quorum" && f.CausedBy != "" || olderNodeSaysSo {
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

	// A part may have made its outage urgent.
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

// withoutConsequences is for monitoring. It drops what an outage has caused, unless that is more severe.
func withoutConsequences(found []Finding) []Finding {
	return slices.DeleteFunc(slices.Clone(found), func(f Finding) bool {
		return f.CausedBy != "" && slices.ContainsFunc(found, func(cause Finding) bool {
			return cause.Outage && cause.Subject == f.CausedBy && (cause.Urgency == UrgencyNow || f.Urgency != UrgencyNow)
		})
	})
}
