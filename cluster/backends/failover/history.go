package failover

import (
	"cmp"
	"iter"
	"slices"
	"strings"

	"murder/cluster/backends/replication"
	"murder/fsm"
	"murder/internal/mbox"
)

// life is one mailbox, whatever names it has had. MUPDATE carries no unique IDs, so this is what the map knows of them.
type life struct {
	name mbox.Name // "" once it is deleted
	// The log index and Unix time of its creation, 0 if that is before the history.
	createdIndex uint64
	createdAt    int64
	earlierName  mbox.Name // the first name that it has left after history.since
}

// history says which mailboxes have had each name since a replica was last known to be up to date.
type history struct {
	since   uint64 // a log index, 0 if unknown
	begins  int64  // the Unix time of the oldest event
	current map[mbox.Name]*life
	former  map[mbox.Name][]*life
	earlier map[mbox.Name][]*life // those that left each name up to since
	last    map[mbox.Name]*life   // the last to leave each name, also before since
	changed map[mbox.Name]bool    // names that a mailbox has taken or left after since, also by a move
	lost    bool                  // the history as a whole does not reach back to since
	cut     map[mbox.Name]bool    // nor does that of these names
}

// readHistory follows the mailboxes through events, oldest first. Cyrus renames, and deletes with delete_mode: delayed, by a
// DELETE, a RESERVE and an ACTIVATE in a session of their own (mboxlist.c, mboxlist_renamemailbox).
func readHistory(events iter.Seq[fsm.Event], since uint64) history {
	h := history{since: since, current: map[mbox.Name]*life{}, former: map[mbox.Name][]*life{}, earlier: map[mbox.Name][]*life{},
		last: map[mbox.Name]*life{}, changed: map[mbox.Name]bool{}, cut: map[mbox.Name]bool{}}
	reserved := map[mbox.Name]*life{}
	deletedBy := map[string]*life{} // by session
	lines, total, first := map[mbox.Name]int{}, 0, uint64(0)
	reaches := map[mbox.Name]bool{}
	folders := map[mbox.Name][]mbox.Name{} // those that were reserved, by inbox
	for e := range events {
		if total++; total == 1 {
			first, h.begins = e.Index, e.At
		}
		reaches[e.Name] = reaches[e.Name] || e.Index <= since
		if lines[e.Name]++; lines[e.Name] >= fsm.TruncatedNameEvents && !reaches[e.Name] {
			h.cut[e.Name] = true
		}
		if e.Index > since && (e.Kind == fsm.EventReserved || replication.MovesRoot(e)) {
			h.changed[e.Name] = true
		}
		switch e.Kind {
		case fsm.EventReserved:
			if reserved[e.Name] = deletedBy[e.Session]; reserved[e.Name] == nil {
				reserved[e.Name] = &life{createdIndex: e.Index, createdAt: e.At}
			}
			for _, name := range folders[e.Name] { // an earlier user's, whose deletion was not reported
				if l := h.current[name]; l != nil {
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
			h.leave(cmp.Or(h.current[e.Name], &life{}), e.Name, e.Index) // its deletion was not reported, and the ACTIVATE may change nothing
		case fsm.EventActivated, fsm.EventHealed, fsm.EventUpdated, fsm.EventMoved, fsm.EventTakeover, fsm.EventForced,
			fsm.EventDeleted, fsm.EventUnbound, fsm.EventRemoved, fsm.EventExpired:
		default:
			continue
		}
		l, ends := reserved[e.Name], e.Location == ""
		if delete(reserved, e.Name); ends && (l != nil || e.Kind == fsm.EventExpired) { // it was never created
			continue
		}
		switch back := h.last[e.Name]; {
		case l != nil:
		case h.current[e.Name] != nil:
			l = h.current[e.Name]
		case back != nil && back.name == "": // without a reservation: the backend has had it all along
			l = back
		default:
			l = &life{}
		}
		if l.name, h.current[e.Name] = e.Name, l; !ends {
			continue
		}
		if h.leave(l, e.Name, e.Index); e.Kind != fsm.EventRemoved {
			deletedBy[e.Session] = l
		}
	}
	h.lost = total >= fsm.TruncatedEvents && first > since
	return h
}

// leave records that a mailbox has left a name at a log index.
func (h history) leave(l *life, name mbox.Name, index uint64) {
	delete(h.current, name)
	l.name, h.last[name] = "", l
	left := h.earlier
	if index > h.since {
		left, h.changed[name], l.earlierName = h.former, true, cmp.Or(l.earlierName, name)
	}
	if !slices.Contains(left[name], l) {
		left[name] = append(left[name], l)
	}
}

// lives returns the mailboxes that a replica can have under a name. It is empty if the history does not mention the name.
func (h history) lives(name mbox.Name) []*life {
	lives := slices.Clone(h.former[name])
	if l := h.current[name]; l != nil && !slices.Contains(lives, l) {
		lives = append(lives, l)
	}
	return lives
}

// inherited reports whether a mailbox other than l has left a name up to since. Markers also pass changes that were lost with the
// backend's sync log, so the replica may still have that mailbox there.
func (h history) inherited(name mbox.Name, l *life) bool {
	return slices.ContainsFunc(h.earlier[name], func(other *life) bool { return other != l })
}

// identify returns the mailboxes that each of a replica's names can stand for. A mailbox has one name at a time, so one that
// must be under some name is under no other. Nothing follows from an inherited name.
func (h history) identify(names []mbox.Name) map[mbox.Name][]*life {
	found, places := map[mbox.Name][]*life{}, map[*life][]mbox.Name{}
	var certain []mbox.Name
	for _, name := range names {
		lives := h.lives(name)
		for _, l := range lives {
			found[name], places[l] = lives, append(places[l], name)
		}
		if len(lives) == 1 && !h.inherited(name, lives[0]) {
			certain = append(certain, name)
		}
	}
	for ; len(certain) > 0; certain = certain[1:] {
		l := found[certain[0]][0]
		for _, other := range places[l] {
			if len(found[other]) > 1 {
				if found[other] = slices.DeleteFunc(found[other], func(x *life) bool { return x == l }); len(found[other]) == 1 &&
					!h.inherited(other, found[other][0]) {
					certain = append(certain, other)
				}
			}
		}
	}
	return found
}

// incomplete reports whether a record may have been replaced since, by events that the history has dropped.
func (h history) incomplete(e mbox.Entry) bool {
	return e.Index > h.since && (h.lost && !h.blind() || h.cut[e.Name])
}

// blind reports that every record may have been replaced, because nothing is known about the replica. To set all mailboxes
// aside would help no user, so the operator decides.
func (h history) blind() bool { return h.lost && h.since == 0 }

// covers reports whether the history shows every reuse of a name that a replica can have missed, or at least which names are in
// doubt. Before cluster version 5 no marker is stored, but the leader may know the lag.
func (h history) covers(lag *Lag) bool {
	return !h.blind() || lag != nil && lag.Reached.Unix() > h.begins
}

func historySince(v *fsm.View, since uint64) history {
	return readHistory(func(yield func(fsm.Event) bool) { v.Events(0, yield) }, since)
}
