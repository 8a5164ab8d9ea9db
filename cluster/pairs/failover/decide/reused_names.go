package decide

import (
	"cmp"
	"slices"

	"murder/cluster/consensus/lineage"
	"murder/fsm"
	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
)

// A replica's mailbox under a reused name is in doubt, because it may be an earlier one. It is not if the replica has each
// earlier one under another name, normally a deleted one, and with another unique ID.

// reuse is what would show that a replica has the present mailbox of a name.
type reuse struct {
	earlier   []mbox.Name // the replica's names of all earlier ones
	createdAt int64
}

// reuses returns the doubted names for which the replica seems to have all earlier mailboxes elsewhere.
func (a Alignment) reuses(v *fsm.View, h lineage.History) map[mbox.Name]reuse {
	place := map[*lineage.Life]mbox.Name{}
	for name := range a.Has {
		if lives := h.AllLives(name); len(lives) == 1 && !h.Cut[name] {
			place[lives[0]] = name
		}
	}

	found := map[mbox.Name]reuse{}
	for name := range a.Aside {
		e, mapped := v.Get(name)
		present := h.Current[name]
		if !mapped || present == nil || present.CreatedIndex == 0 || place[present] != "" || h.Incomplete(e) {
			continue
		}

		r := reuse{createdAt: present.CreatedAt}
		for _, l := range h.AllLives(name) {
			if l != present {
				r.earlier = append(r.earlier, place[l])
			}
		}
		if len(r.earlier) > 0 && !slices.Contains(r.earlier, "") {
			found[name] = r
		}
	}
	return found
}

// proves reports whether the replica's mailbox is none of the earlier ones. It also rules out older leftovers by their age.
// A reused name's UIDVALIDITY is only one above its tombstone's (Cyrus: mboxlist.c, mboxlist_createmailbox), so recent mail counts too.
func (r reuse) proves(name mbox.Name, folders map[mbox.Name]cyrusadmin.Folder) bool {
	f := folders[name]
	same := func(other mbox.Name) bool {
		return folders[other].UniqueID == "" || folders[other].UniqueID == f.UniqueID
	}
	isRecent := max(int64(f.UIDValidity), int64(f.LastAppend())) >= r.createdAt-clockSlack
	return f.UniqueID != "" && !slices.ContainsFunc(r.earlier, same) && isRecent
}

// lacksRenamed reports whether one of a name's mailboxes is now on the backend under another name, which the replica lacks.
func (a Alignment) lacksRenamed(v *fsm.View, backend mbox.Server, name mbox.Name, lives []*lineage.Life) bool {
	return slices.ContainsFunc(lives, func(l *lineage.Life) bool {
		e, _ := v.Get(l.Name)
		return l.Name != name && e.Location.Server() == backend && !v.InDeletedTree(l.Name) && !a.Has[l.Name]
	})
}

// withoutNewcomer rules out a name's present mailbox, if the backend has never had it.
func withoutNewcomer(v *fsm.View, backend mbox.Server, name mbox.Name, lives []*lineage.Life) []*lineage.Life {
	if lineage.ReusedElsewhere(v, name, backend) != lineage.Yes || v.MoveTarget(name) != "" {
		return lives
	}
	return slices.DeleteFunc(slices.Clone(lives), func(l *lineage.Life) bool { return l.Name == name })
}

// recordedID returns the unique ID that the replica's inbox must have to get a reused name. That check also holds if the history
// is too short, or new markers hide a restore of the replica.
func (d Draft) recordedID(name mbox.Name) (id fsm.InboxID) {
	r, _ := d.v.Reuse(cmp.Or(d.Renames[name], name))
	if _, aside := d.Aside[name]; aside || !r.ID.Known() {
		return id
	}
	if e, _ := d.v.Get(r.Name); e.Location.Server() != d.backend {
		return id
	}
	return r.ID
}

// InboxID is how the map identifies an inbox.
func InboxID(f cyrusadmin.Folder) fsm.InboxID {
	return fsm.InboxID{UniqueID: f.UniqueID, UIDValidity: f.UIDValidity}
}
