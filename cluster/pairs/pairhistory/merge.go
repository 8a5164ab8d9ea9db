package pairhistory

import (
	"slices"
	"strings"
	"time"

	"murder/cluster/admin"
)

// With these limits, all histories fit into one call between nodes.
const (
	minutes    = 24 * 60
	maxPairs   = 256
	maxSeconds = 24 * 60 * 60
)

// ownerFunc returns the server that now has a backend's users.
type ownerFunc func(backend string) string

func sameOwner(backend string) string { return backend }

// merge returns one history for each owner, for the day that ends now. Each minute gets the worst of its values, so parts
// can arrive repeatedly and in any order. Beyond maxPairs, the earlier parts win.
func merge(now time.Time, owner ownerFunc, parts ...[]admin.PairHistory) []admin.PairHistory {
	start := now.UTC().Truncate(time.Minute).Add(-(minutes - 1) * time.Minute)
	merged := []admin.PairHistory{}

	for _, part := range slices.Concat(parts...) {
		name := owner(part.Backend)
		i := slices.IndexFunc(merged, func(h admin.PairHistory) bool { return h.Backend == name })
		if i >= 0 {
			overlay(merged[i], part)
			continue
		}

		day := admin.PairHistory{Backend: name, Start: start, States: make([]admin.PairState, minutes),
			LagSeconds: slices.Repeat([]int32{admin.LagUnknown}, minutes)}
		overlay(day, part)
		if len(merged) < maxPairs && slices.Max(day.States) != admin.PairUnknown {
			merged = append(merged, day)
		}
	}

	slices.SortFunc(merged, func(a, b admin.PairHistory) int { return strings.Compare(a.Backend, b.Backend) })
	return merged
}

// overlay skips the minutes outside the day, and those with a state that this release does not know.
func overlay(day, part admin.PairHistory) {
	offset := int(part.Start.Sub(day.Start) / time.Minute)
	end := min(len(part.States), len(part.LagSeconds), minutes-offset)

	for i := max(0, -offset); i < end; i++ {
		if state := part.States[i]; state > admin.PairUnknown && state <= admin.PairUnreachable {
			day.States[offset+i] = max(day.States[offset+i], state)
			day.LagSeconds[offset+i] = max(day.LagSeconds[offset+i], min(part.LagSeconds[i], maxSeconds))
		}
	}
}
