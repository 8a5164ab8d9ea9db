package decide

import (
	"maps"
	"slices"
	"strings"
	"time"

	"murder/cluster/consensus/lineage"
	"murder/fsm"
	"murder/internal/cyrussync"
	"murder/internal/mbox"
)

// The replica of a protected pair has every acknowledged change. The map also has those that were still waiting for it.

// DropUnacknowledged drops the lacking mailboxes of a protected pair that were created after h.Since: no CREATE or message of theirs
// has been acknowledged. So it does with a renamed folder that keeps another name. It spares one that may be among doubted.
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
		if l == nil || h.Since == 0 {
			return false
		}

		root := fsm.MoveRoot(e.Name)
		isNew := l.CreatedIndex > h.Since && l.EarlierName == ""
		renamed := l.EarlierName != "" && certain && (present[root] || ownerOf(root) == "") &&
			!inDoubt[fsm.MoveRoot(l.EarlierName)] && !inDoubt[fsm.MoveRoot(l.LastLeft)]
		drop := (isNew || renamed) && !e.Missing && !e.Transfer && !inDoubt[root] && (certain || present[root])
		if drop {
			s.Dropped = append(s.Dropped, e)
		}
		return drop
	})
}

// trustFolders keeps an owner's folders as the replica has them, if the history cannot identify one. Each then has its acknowledged
// name and mail. The takeover limits their ACLs to the replica's.
func (d Draft) trustFolders() {
	if len(d.Aside) == 0 {
		return
	}

	trusted, lacking := map[mbox.Name]bool{}, SortRecords(d.v, d.backend, d.Has).Lacking
	isUnreported := func(name mbox.Name) bool { return formerName(d.v, d.history, name, lacking) != "" }
	for name, at := range d.Aside {
		if _, reused := d.v.Reuse(ownerOf(name)); !name.IsInbox() && !reused && (at.IsZero() && d.history.Changed[name] || isUnreported(name)) {
			trusted[ownerOf(name)] = true
		}
	}

	maps.DeleteFunc(d.Aside, func(name mbox.Name, _ time.Time) bool {
		return trusted[ownerOf(name)] && !name.IsInbox() && (d.history.Changed[name] || isUnreported(name))
	})
	maps.DeleteFunc(d.Renames, func(from, to mbox.Name) bool { return trusted[ownerOf(from)] || trusted[ownerOf(to)] })
}

// ownerOf returns an inbox, or "" for all shared mailboxes.
func ownerOf(name mbox.Name) mbox.Name {
	if root := fsm.MoveRoot(name); root.IsInbox() {
		return root
	}
	return ""
}

// formerName returns the lacking folder that a user's folder on the replica may have been, if the map has never heard of that one.
// Cyrus commits a rename or deletion before it tells the map (mboxlist.c, mboxlist_renamemailbox), and a lane can outlive it.
func formerName(v *fsm.View, h lineage.History, name mbox.Name, lacking []mbox.Entry) mbox.Name {
	if _, mapped := v.Get(name); mapped || h.Last[name] != nil || ownerOf(name) == "" {
		return ""
	}

	own := slices.DeleteFunc(slices.Clone(lacking), func(e mbox.Entry) bool { return ownerOf(e.Name) != ownerOf(name) })
	if len(own) != 1 || own[0].Missing || own[0].Name.IsInbox() {
		return ""
	}
	if _, local := own[0].Name.Split(); v.InDeletedTree(name) && !strings.Contains(string(name), "."+string(local)+".") {
		return ""
	}
	return own[0].Name
}

// FollowReplica adopts the folders that trustFolders has kept although the map lacks them, and drops their former names.
func (s *Records) FollowReplica(v *fsm.View, h lineage.History, backend mbox.Server, has map[mbox.Name]bool) {
	for name := range has {
		_, mapped := v.Get(name)
		if mapped || name.IsInbox() || cyrussync.IsProbe(name) {
			continue
		}
		inbox, _ := v.Get(ownerOf(name))
		personal := inbox.Location.Server() == backend && has[inbox.Name]
		shared := ownerOf(name) == "" && len(h.Former[name]) > 0
		if !personal && !shared {
			continue
		}

		if !v.InDeletedTree(name) {
			s.Adopted = append(s.Adopted, name)
		}
		former := formerName(v, h, name, s.Lacking)
		if i := slices.IndexFunc(s.Lacking, func(e mbox.Entry) bool { return e.Name == former }); i >= 0 {
			s.Dropped = append(s.Dropped, s.Lacking[i])
			s.Lacking = slices.Delete(s.Lacking, i, i+1)
		}
	}
}
