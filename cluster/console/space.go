package console

import (
	"cmp"
	"slices"

	"murder/cluster/admin"
)

// space is one file system of a server. TotalBytes is 0 if nothing is known.
type space struct {
	admin.FileSystem
	Server, ReplicaOf string
}

// Percent is the use of the bytes or the inodes, whichever is higher.
func (s space) Percent() int { return max(s.UsedPercent(), s.InodesPercent) }

// Class is the style of its row.
func (s space) Class() string {
	return map[string]string{admin.UrgencyNow: "hit", admin.UrgencyToday: "look"}[s.Urgency]
}

// worseSpace sorts by the warning, and then the fullest first.
func worseSpace(a, b space) int {
	rank := func(s space) int { return slices.Index([]string{"hit", "look", ""}, s.Class()) }
	return cmp.Or(cmp.Compare(rank(a), rank(b)), cmp.Compare(b.Percent(), a.Percent()))
}

// spaces is never empty. Without the leader's readings, it has what Cyrus last told a frontend.
func (b backendView) spaces() (list []space) {
	all := b.Capacity.FileSystems
	if len(all) == 0 {
		all = []admin.FileSystem{{Disk: b.Disk(), Options: []string{"all partitions"}}}
		if b.Disk().UsedPercent() >= 90 {
			all[0].Urgency = admin.UrgencyToday
		}
	}

	for _, fs := range all {
		list = append(list, space{fs, b.Server, b.ReplicaOf})
	}
	return list
}

// Tightest is the file system that needs attention first.
func (b backendView) Tightest() space { return slices.MinFunc(b.spaces(), worseSpace) }

// Spaces lists the file systems of all servers that are in service.
func (p backendsPage) Spaces() (list []space) {
	for _, b := range p.Backends {
		if !b.Fenced {
			list = append(list, b.spaces()...)
		}
	}
	slices.SortStableFunc(list, worseSpace)
	return list
}
