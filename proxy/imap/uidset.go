package imap

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// uidSet is a list of ranges, sorted by their first UIDs.
type uidSet []uidRange

type uidRange struct{ first, last int64 }

// parseUIDs returns the part of a sequence set that is below uidNext. "*" has no upper limit (RFC 7162 section 3.2.6).
func parseUIDs(text string, uidNext uint32) (set uidSet) {
	for part := range strings.SplitSeq(strings.ReplaceAll(text, "*", "4294967295"), ",") {
		from, to := rangeEnds(part)
		a, z := number(from), number(to)
		if r := (uidRange{min(a, z), min(max(a, z), int64(uidNext)-1)}); r.first > 0 && r.first <= r.last {
			set = append(set, r)
		}
	}
	slices.SortFunc(set, func(a, b uidRange) int { return cmp.Compare(a.first, b.first) })
	return set
}

// without returns the UIDs that are not in other, in ranges that do not overlap.
func (set uidSet) without(other uidSet) (rest uidSet) {
	var next int64
	for _, r := range set {
		for next = max(next, r.first); next <= r.last; {
			if len(other) > 0 && other[0].first <= next {
				next, other = max(next, other[0].last+1), other[1:]
				continue
			}
			last := r.last
			if len(other) > 0 {
				last = min(last, other[0].first-1)
			}
			rest, next = append(rest, uidRange{next, last}), last+1
		}
	}
	return rest
}

func (set uidSet) String() string {
	var text []byte
	for _, r := range set {
		if text = fmt.Appendf(text, ",%d", r.first); r.last > r.first {
			text = fmt.Appendf(text, ":%d", r.last)
		}
	}
	return strings.TrimPrefix(string(text), ",")
}
