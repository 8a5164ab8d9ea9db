package decide

import (
	"maps"
	"slices"

	"murder/cluster/consensus/lineage"
	"murder/fsm"
	"murder/internal/mbox"
)

// The replica of a protected pair has every acknowledged change. The map also has those that were still waiting for it.

// DropUnacknowledged drops the lacking mailboxes of a protected pair that were created after h.Since: no CREATE or message of theirs
// has been acknowledged. It spares one that may be on the replica after all, under an earlier name or among doubted.
//
// Unless that is certain, it drops only the folders of present users, which a return recovers. No mail bounces for their absence.
func (s *Records) DropUnacknowledged(h lineage.History, doubted []string, certain bool) {
	inDoubt, present := map[mbox.Name]bool{}, map[mbox.Name]bool{}
	for _, e := range s.Present {
		present[e.Name] = e.Name.IsInbox()
	}
	for _, name := range doubted {
		inDoubt[fsm.MoveRoot(mbox.Name(name))] = true
	}

	s.Lacking = slices.DeleteFunc(s.Lacking, func(e mbox.Entry) bool {
		l := h.Current[e.Name]
		isNew := l != nil && h.Since > 0 && l.CreatedIndex > h.Since && l.EarlierName == ""
		root := fsm.MoveRoot(e.Name)
		drop := isNew && !e.Missing && !e.Transfer && !inDoubt[root] && (certain || present[root])
		if drop {
			s.Dropped = append(s.Dropped, e)
		}
		return drop
	})
}

// TrustFolders is for a protected pair. Under a reused name its replica has the present folder, or an earlier one whose deletion or
// rename was never acknowledged. Confirm then keeps either, if the owner and the ACL are the same.
func (d *Draft) TrustFolders() {
	d.trusted = map[mbox.Name]mbox.ACL{}
	for name := range d.Aside {
		e, _ := d.v.Get(name)
		_, otherOwner := d.v.Reuse(fsm.MoveRoot(name))
		if e.Location.Server() == d.backend && !name.IsInbox() && !otherOwner {
			d.trusted[name] = e.ACL
		}
	}
	for name := range maps.Values(d.Renames) {
		delete(d.trusted, name)
	}
}
