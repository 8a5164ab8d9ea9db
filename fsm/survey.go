package fsm

import "murder/internal/mbox"

// Survey counts the records by location, and calls visit for those that anybody but their owner may be able to use. It is
// much faster than Ascend, because it unpacks no mailbox whose ACL names only its owner, and most are like that.
func (v *View) Survey(visit func(mbox.Entry)) map[mbox.Location]int {
	type group struct {
		records   int
		onlyOwner bool
	}
	groups := map[*shared]*group{}
	var last *shared
	var g *group
	v.mailboxes.Scan(func(it item) bool {
		if it.shared != last {
			if last, g = it.shared, groups[it.shared]; g == nil {
				g = &group{onlyOwner: it.namesOnlyOwner()}
				groups[last] = g
			}
		}
		g.records++
		if _, personal := it.name.User(); !personal || !g.onlyOwner {
			visit(it.entry())
		}
		return true
	})
	counts := map[mbox.Location]int{}
	for s, g := range groups {
		counts[s.location] += g.records
	}
	return counts
}

func (s shape) namesOnlyOwner() bool {
	only := s.packed
	mbox.ACL(s.acl).Entries(func(id, _ string) bool {
		only = only && id == ownerMark
		return only
	})
	return only
}
