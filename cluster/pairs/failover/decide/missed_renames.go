package decide

import (
	"maps"
	"slices"
	"strings"
	"time"

	"murder/cluster/consensus/lineage"
	"murder/fsm"
	"murder/internal/cyrusadmin"
	"murder/internal/cyrussync"
	"murder/internal/mbox"
)

// clockSlack is by how many seconds a backend's clock may be behind the coordinators'.
const clockSlack = 300

// Alignment is what a replica has missed of the renames and deletions that the map has seen. Its keys are the replica's names.
type Alignment struct {
	Renames map[mbox.Name]mbox.Name
	// Aside are mailboxes that no user may get, with the time of their deletion. That is zero for one that cannot be identified.
	Aside map[mbox.Name]time.Time
	Has   map[mbox.Name]bool // the replica's names afterwards
}

// Aligned takes a server's names as they are.
func Aligned(names []mbox.Name) Alignment {
	a := Alignment{Renames: map[mbox.Name]mbox.Name{}, Aside: map[mbox.Name]time.Time{}, Has: make(map[mbox.Name]bool, len(names))}
	for _, name := range names {
		a.Has[name] = true
	}
	return a
}

// Draft is an Alignment as far as the map's history decides it. The replica's unique IDs and UIDVALIDITYs decide the rest.
type Draft struct {
	Alignment
	v       *fsm.View
	backend mbox.Server
	names   []mbox.Name
	created map[mbox.Name]int64 // see judge
	reused  map[mbox.Name]reuse
	history lineage.History
	// Protected is set if the server has every acknowledged change.
	Protected bool
}

// Align judges the names of a server that has a backend's changes up to a log index. That can be the backend itself, after a restore.
func Align(v *fsm.View, backend mbox.Server, names []mbox.Name, since uint64) Draft {
	d := Draft{Alignment: Aligned(names), v: v, backend: backend, names: names, history: lineage.Read(v, since)}
	d.created = d.judge(v, d.history, backend, names)
	d.reused = d.reuses(v, d.history)
	return d
}

// ToRead returns the mailboxes whose states Confirm needs.
func (d Draft) ToRead() []mbox.Name {
	names := slices.Collect(maps.Keys(d.created))
	for name, r := range d.reused {
		names = append(append(names, name), r.earlier...)
	}
	for _, name := range d.names {
		if d.recordedID(name).Known() {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// Confirm completes the alignment, given those of ToRead that the server can open.
func (d Draft) Confirm(states []cyrusadmin.Folder) Alignment {
	folders := map[mbox.Name]cyrusadmin.Folder{}
	for _, f := range states {
		folders[f.Name] = f
	}

	for name, f := range folders {
		if r, doubted := d.reused[name]; doubted && r.proves(name, folders) {
			delete(d.Aside, name)
		}
		// The replica may have an older namesake of a new mailbox, such as the leftover of a move. Cyrus: mailbox.c, mailbox_create,
		// takes the time for the UIDVALIDITY of a name that is new on the server.
		if at, isNew := d.created[name]; isNew && int64(f.UIDValidity) < at-clockSlack {
			d.Aside[name] = time.Time{}
		}
		if id := d.recordedID(name); id.Known() && !id.Matches(InboxID(f)) {
			delete(d.Renames, name)
			d.Aside[name] = time.Time{}
		}
	}
	if d.Protected {
		d.trustFolders()
	}
	d.settle(d.v, d.names)
	return d.Alignment
}

// judge decides on each name of a replica that has reached the log index h.Since. It leaves to Confirm the inboxes and shared
// mailboxes that were created after that, and returns their times of creation.
func (a Alignment) judge(v *fsm.View, h lineage.History, backend mbox.Server, names []mbox.Name) (created map[mbox.Name]int64) {
	found, interrupted := h.Identify(names), interruptedRenames(v)
	created = map[mbox.Name]int64{}
	for _, name := range names {
		e, mapped := v.Get(name)
		lives, isRoot := found[name], fsm.MoveRoot(name) == name && !v.InDeletedTree(name)
		elsewhere := mapped && e.Location.Server() != backend
		if elsewhere && a.lacksRenamed(v, backend, name, lives) {
			elsewhere, lives = false, withoutNewcomer(v, backend, name, lives)
		}
		var only lineage.Life
		if len(lives) == 1 {
			only = *lives[0]
		}
		// Markers also pass a rename that was lost with the backend's sync log. The replica's old name then is the only copy.
		// If several mailboxes have left that name, it can be any of them, and must not get the ACL of another.
		last := h.Last[name]
		missed := !mapped && len(lives) == 0 && last != nil && last.Name != "" && !v.InDeletedTree(last.Name)
		if missed && !a.Has[last.Name] && !h.Inherited(name, last) && fsm.MoveRoot(last.Name) == fsm.MoveRoot(name) {
			only = *last
		}
		successor, _ := v.Get(only.Name)
		switch {
		case elsewhere: // a stale copy, or a move's
		case len(lives) > 1, len(lives) == 1 && h.Changed[name] && h.Inherited(name, lives[0]):
			a.Aside[name] = time.Time{}
		case only.Name != "" && only.Name != name && successor.Location.Server() == backend && successor.State == mbox.Active:
			a.Renames[name] = only.Name
		case !mapped && isOrphan(v, h, name):
			a.Aside[name] = time.Time{}
		case !mapped:
			if at, gone := deletion(v, name, backend, h.Since); gone && len(lives) == 0 && !interrupted[name] { // it may be a lost rename
				a.Aside[name] = time.Time{}
			} else if gone && !interrupted[name] {
				a.Aside[name] = at
			}
		case len(lives) == 1 && only.Name != name:
			a.Aside[name] = time.Time{}
		case isRoot && (h.Since > 0 || h.Cut[name]) && only.CreatedIndex > h.Since && len(h.Former[name]) == 0:
			created[name] = only.CreatedAt
		case isRoot && h.Incomplete(e):
			a.Aside[name] = time.Time{}
		}
	}
	return created
}

// isOrphan reports whether a backend has lost a folder, as in a restore, before its owner left the name. Replication then leaves
// the replica's copy under that name, where its next owner would get it.
func isOrphan(v *fsm.View, h lineage.History, name mbox.Name) bool {
	root := fsm.MoveRoot(name)
	dropped, _ := v.Tombstone(name)
	if root == name || v.InDeletedTree(name) || !mbox.Unwitnessed(dropped.Session) {
		return false
	}

	if h.Current[root] != nil {
		return slices.ContainsFunc(lineage.Arrivals(v, root), func(a lineage.Arrival) bool { return a.Index > dropped.Deleted })
	}
	left, _ := v.Tombstone(root)
	return left.Deleted > dropped.Deleted && !mbox.Unwitnessed(left.Session)
}

// settle extends the decision about an inbox to its folders, and works out the replica's names afterwards.
func (a Alignment) settle(v *fsm.View, names []mbox.Name) {
	for _, name := range names {
		if _, decided := a.Aside[name]; decided || v.InDeletedTree(name) {
			continue
		}
		root := fsm.MoveRoot(name)
		at, rootAside := a.Aside[root]
		_, rootReused := v.Get(root)
		_, mapped := v.Get(name)
		gone, _ := v.Tombstone(name)
		dropped := !mapped && mbox.Unwitnessed(gone.Session) // as by a restored backend, which then cannot rename it
		switch renamed := a.Renames[name] != ""; {
		case rootAside && (renamed || mapped): // it may be in use, so it must not expire
			delete(a.Renames, name)
			a.Aside[name] = time.Time{}
		case rootAside:
			a.Aside[name] = at
		case a.Renames[root] != "" && (rootReused || dropped) && !renamed: // the next user of the name would get it
			a.Aside[name] = time.Time{}
		}
	}
	for name := range a.Aside {
		delete(a.Has, name)
	}
	for from := range a.Renames {
		delete(a.Has, from)
	}
	for _, from := range slices.Sorted(maps.Keys(a.Renames)) {
		if to := a.Renames[from]; a.Has[to] { // the replica has it under both names
			delete(a.Renames, from)
			a.Aside[from] = time.Time{}
		} else {
			a.Has[to] = true
		}
	}
}

// interruptedRenames are the names whose DELETE may have been the first step of a rename that the backend never finished.
func interruptedRenames(v *fsm.View) map[mbox.Name]bool {
	names := map[mbox.Name]bool{}
	for cut := range v.CutRenames {
		names[cut.Name] = true
	}
	for lease := range v.AllLeases {
		names[lease.Deleted] = true
	}
	return names
}

// deletion reports whether a name that the map lacks must not come back from the replica, and when it was deleted, if known.
func deletion(v *fsm.View, name mbox.Name, backend mbox.Server, reached uint64) (at time.Time, gone bool) {
	root, hasRoot := v.Get(fsm.MoveRoot(name))
	if v.InDeletedTree(name) || cyrussync.IsProbe(name) || hasRoot && root.Location.Server() != backend {
		return at, false
	}
	t, ok := v.Tombstone(name)
	if !ok {
		return at, v.Setting(fsm.SettingIncomplete) == ""
	}
	switch {
	case mbox.Unwitnessed(t.Session):
		return at, false
	case strings.HasPrefix(t.Session, mbox.RepairSession): // an operator has given it up, perhaps unaware of the replica's copy
		return at, t.Deleted > reached
	}
	return time.Unix(t.At, 0), true
}

// Doubted returns the mailboxes that are set aside and kept.
func (a Alignment) Doubted() (names []string) {
	for name, at := range a.Aside {
		if at.IsZero() {
			names = append(names, string(name))
		}
	}
	slices.Sort(names)
	return names
}
