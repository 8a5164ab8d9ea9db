package lineage

import (
	"cmp"
	"iter"
	"slices"
	"strings"
	"time"

	"murder/fsm"
	"murder/internal/mbox"
)

// Life is one mailbox, whatever names it has had. MUPDATE carries no unique IDs, so this is what the map knows of them.
type Life struct {
	Name mbox.Name // "" once it is deleted
	// The log index and Unix time of its creation, 0 if that is before the history.
	CreatedIndex uint64
	CreatedAt    int64
	EarlierName  mbox.Name // the first name that it has left after History.Since
	LastLeft     mbox.Name // the latest name that it has left
}

// History says which mailboxes have had each name since a replica was last known to be up to date.
type History struct {
	Since   uint64 // a log index, 0 if unknown
	Begins  int64  // the Unix time of the oldest event
	Current map[mbox.Name]*Life
	Former  map[mbox.Name][]*Life
	earlier map[mbox.Name][]*Life // those that left each name up to since
	Last    map[mbox.Name]*Life   // the last to leave each name, also before since
	Changed map[mbox.Name]bool    // names that a mailbox has taken or left after since, also by a move
	Lost    bool                  // the history as a whole does not reach back to since
	Cut     map[mbox.Name]bool    // nor does that of these names
	// Protected is set by the failover of a protected pair, which may give a Changed name to another folder of the same owner.
	Protected bool
}

// readHistory follows the mailboxes through events, oldest first. Cyrus renames, and deletes with delete_mode: delayed, by a
// DELETE, a RESERVE and an ACTIVATE in a session of their own (mboxlist.c, mboxlist_renamemailbox).
func readHistory(events iter.Seq[fsm.Event], since uint64) History {
	h := History{Since: since, Current: map[mbox.Name]*Life{}, Former: map[mbox.Name][]*Life{}, earlier: map[mbox.Name][]*Life{},
		Last: map[mbox.Name]*Life{}, Changed: map[mbox.Name]bool{}, Cut: map[mbox.Name]bool{}}
	reserved := map[mbox.Name]*Life{}
	deletedBy := map[string]*Life{} // by session
	lines, total, first := map[mbox.Name]int{}, 0, uint64(0)
	reaches := map[mbox.Name]bool{}
	folders := map[mbox.Name][]mbox.Name{} // those that were reserved, by inbox
	reservedAt, leftAt := map[mbox.Name]uint64{}, map[mbox.Name]uint64{}
	for e := range events {
		if total++; total == 1 {
			first, h.Begins = e.Index, e.At
		}
		reaches[e.Name] = reaches[e.Name] || e.Index <= since
		if lines[e.Name]++; lines[e.Name] >= fsm.TruncatedNameEvents && !reaches[e.Name] {
			h.Cut[e.Name] = true
		}
		if e.Index > since && (e.Kind == fsm.EventReserved || movesRoot(e)) {
			h.Changed[e.Name] = true
		}
		switch e.Kind {
		case fsm.EventReserved:
			reservedAt[e.Name] = e.Index
			if reserved[e.Name] = deletedBy[e.Session]; reserved[e.Name] == nil {
				reserved[e.Name] = &Life{CreatedIndex: e.Index, CreatedAt: e.At}
			}
			for _, name := range folders[e.Name] { // an earlier user's, whose deletion was not reported
				if l := h.Current[name]; l != nil {
					h.leave(l, name, e.Index)
				}
			}
			delete(folders, e.Name)
			if root := fsm.MoveRoot(e.Name); strings.HasPrefix(string(e.Name), string(root)+".") {
				folders[root] = append(folders[root], e.Name)
			}
			if delete(deletedBy, e.Session); e.Old == "" {
				continue
			}
			h.leave(cmp.Or(h.Current[e.Name], &Life{}), e.Name, e.Index) // its deletion was not reported, and the ACTIVATE may change nothing
		case fsm.EventActivated, fsm.EventHealed, fsm.EventUpdated, fsm.EventMoved, fsm.EventTakeover, fsm.EventForced,
			fsm.EventDeleted, fsm.EventUnbound, fsm.EventRemoved, fsm.EventExpired:
		default:
			continue
		}
		l, ends := reserved[e.Name], e.Location == ""
		if delete(reserved, e.Name); ends && (l != nil || e.Kind == fsm.EventExpired) { // it was never created
			continue
		}
		root := fsm.MoveRoot(e.Name)
		newOwner := root != e.Name && leftAt[e.Name] > 0 && reservedAt[root] > leftAt[e.Name]
		switch back := h.Last[e.Name]; {
		case l != nil:
		case h.Current[e.Name] != nil:
			l = h.Current[e.Name]
		case back != nil && back.Name == "" && !newOwner: // without a reservation: the backend has had it all along
			l = back
		default:
			l = &Life{}
		}
		if l.Name, h.Current[e.Name] = e.Name, l; !ends {
			continue
		}
		leftAt[e.Name] = e.Index
		if h.leave(l, e.Name, e.Index); e.Kind != fsm.EventRemoved {
			deletedBy[e.Session] = l
		}
	}
	h.Lost = total >= fsm.TruncatedEvents && first > since
	return h
}

// leave records that a mailbox has left a name at a log index.
func (h History) leave(l *Life, name mbox.Name, index uint64) {
	delete(h.Current, name)
	l.Name, l.LastLeft, h.Last[name] = "", name, l
	left := h.earlier
	if index > h.Since {
		left, h.Changed[name], l.EarlierName = h.Former, true, cmp.Or(l.EarlierName, name)
	}
	if !slices.Contains(left[name], l) {
		left[name] = append(left[name], l)
	}
}

// lives returns the mailboxes that a replica can have under a name. It is empty if the history does not mention the name.
func (h History) lives(name mbox.Name) []*Life {
	lives := slices.Clone(h.Former[name])
	if l := h.Current[name]; l != nil && !slices.Contains(lives, l) {
		lives = append(lives, l)
	}
	return lives
}

// Inherited reports whether a mailbox other than l has left a name up to since. Markers also pass changes that were lost with the
// backend's sync log, so the replica may still have that mailbox there.
func (h History) Inherited(name mbox.Name, l *Life) bool {
	return slices.ContainsFunc(h.earlier[name], func(other *Life) bool { return other != l })
}

// Identify returns the mailboxes that each of a replica's names can stand for. A mailbox has one name at a time, so one that
// must be under some name is under no other. Nothing follows from an inherited name.
func (h History) Identify(names []mbox.Name) map[mbox.Name][]*Life {
	found, places := map[mbox.Name][]*Life{}, map[*Life][]mbox.Name{}
	var certain []mbox.Name
	for _, name := range names {
		lives := h.lives(name)
		for _, l := range lives {
			found[name], places[l] = lives, append(places[l], name)
		}
		if len(lives) == 1 && !h.Inherited(name, lives[0]) {
			certain = append(certain, name)
		}
	}
	for ; len(certain) > 0; certain = certain[1:] {
		l := found[certain[0]][0]
		for _, other := range places[l] {
			if len(found[other]) > 1 {
				if found[other] = slices.DeleteFunc(found[other], func(x *Life) bool { return x == l }); len(found[other]) == 1 &&
					!h.Inherited(other, found[other][0]) {
					certain = append(certain, other)
				}
			}
		}
	}
	return found
}

// Incomplete reports whether a record may have been replaced since, by events that the history has dropped.
func (h History) Incomplete(e mbox.Entry) bool {
	return e.Index > h.Since && (h.Lost && !h.Blind() || h.Cut[e.Name])
}

// Blind reports that every record may have been replaced, because nothing is known about the replica. To set all mailboxes
// aside would help no user, so the operator decides.
func (h History) Blind() bool { return h.Lost && h.Since == 0 }

// Covers reports whether the history shows every reuse of a name that a replica can have missed, or at least which names are in
// doubt. Before cluster version 5 no marker is stored, but the leader may know the time that the replica has reached.
func (h History) Covers(reached time.Time) bool {
	return !h.Blind() || reached.Unix() > h.Begins
}

// Read follows all mailboxes through the history, for a replica that has reached the log index since.
func Read(v *fsm.View, since uint64) History { return readHistory(allEvents(v), since) }

// Reappeared reports whether a name that was left is in use again without a creation or a rename, as after a restore.
func (h History) Reappeared(name mbox.Name) bool {
	l := h.Current[name]
	return l != nil && h.Last[name] != nil && l.CreatedIndex == 0 && l.EarlierName == ""
}

// AllLives returns every mailbox that has had a name. One can be listed twice.
func (h History) AllLives(name mbox.Name) []*Life { return append(h.lives(name), h.earlier[name]...) }

// movesRoot reports whether an event gives an inbox or a shared mailbox another server.
func movesRoot(e fsm.Event) bool {
	return (e.Kind == fsm.EventMoved || e.Kind == fsm.EventTakeover || e.Kind == fsm.EventForced) && fsm.MoveRoot(e.Name) == e.Name
}
