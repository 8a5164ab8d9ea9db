package admin

import (
	"slices"
	"strings"
)

// WithoutRepeats drops the findings that another one already covers. It is for people: scripts get all findings, because
// they may select them by kind.
func WithoutRepeats(found []Finding) []Finding {
	out := make(map[string]bool)
	lastVoter := false
	for _, f := range found {
		if f.Outage {
			out[f.Subject] = true
		}
		if f.Kind == "node" && strings.Contains(f.Impact, "One more failure") {
			lastVoter = true
		}
	}

	return slices.DeleteFunc(slices.Clone(found), func(f Finding) bool {
		return out[f.CausedBy] || lastVoter && f.Kind == "quorum" && f.Urgency == UrgencyToday
	})
}
