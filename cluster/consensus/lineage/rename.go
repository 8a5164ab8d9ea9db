package lineage

import (
	"slices"
	"time"

	"murder/fsm"
	"murder/internal/mbox"
)

// Cyrus sends a rename's DELETE, RESERVE and ACTIVATE on a connection of its own (mboxlist.c, mboxlist_renamemailbox).

// Arrival is the moment at which a mailbox took a name.
type Arrival struct {
	Moment
	From mbox.Name // "" unless the history shows a rename

	deletion uint64 // the number of the event that deleted From
}

// reservations walks the history's reservations, each with the deletion that makes it a rename, or a zero event.
func reservations(v *fsm.View, visit func(reservation, deletion fsm.Event)) {
	deletions := map[string]fsm.Event{} // by session
	for e := range allEvents(v) {
		switch {
		case beginsRename(e):
			deletions[e.Session] = e
		case e.Kind == fsm.EventReserved:
			visit(e, deletions[e.Session])
			delete(deletions, e.Session)
		}
	}
}

func beginsRename(e fsm.Event) bool { return removesRecord(e) && e.Kind != fsm.EventRemoved }

func lastDeletion(v *fsm.View, name mbox.Name) (fsm.Event, bool) {
	for _, e := range slices.Backward(eventsOf(v, name)) {
		if beginsRename(e) {
			return e, true
		}
	}
	return fsm.Event{}, false
}

// Arrivals returns the creations of a name and the renames to it that the history still has, oldest first.
func Arrivals(v *fsm.View, name mbox.Name) (list []Arrival) {
	reservations(v, func(reservation, deletion fsm.Event) {
		if reservation.Name == name {
			list = append(list, Arrival{momentOf(reservation), deletion.Name, deletion.N})
		}
	})
	return list
}

// CameFrom says whether a name's mailbox is the last one that has left another name, and came in one rename.
func CameFrom(v *fsm.View, name, from mbox.Name) Answer {
	deletion, found := lastDeletion(v, from)
	if !found {
		return ifComplete(v, from, No)
	}

	switch arrivals := Arrivals(v, name); {
	case len(arrivals) == 0:
		return ifComplete(v, name, No)
	case arrivals[len(arrivals)-1].deletion == deletion.N:
		return Yes
	}
	return No
}

// RenamedTo returns the next name of the last mailbox that has left a name, or "" if the history shows no rename.
func RenamedTo(v *fsm.View, name mbox.Name) (next mbox.Name, at time.Time) {
	last, found := lastDeletion(v, name)
	if !found {
		return "", time.Time{}
	}

	reservations(v, func(reservation, deletion fsm.Event) {
		if deletion.N == last.N {
			next, at = reservation.Name, time.Unix(deletion.At, 0)
		}
	})
	return next, at
}
