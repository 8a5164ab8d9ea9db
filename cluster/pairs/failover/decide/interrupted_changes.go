package decide

import (
	"maps"
	"slices"

	"murder/cluster/pairs/pairjob"
	"murder/fsm"
	"murder/internal/mbox"
)

// Cyrus creates a mailbox with a RESERVE and an ACTIVATE, and a rename begins with a DELETE (mboxlist.c, mboxlist_createmailbox and
// mboxlist_renamemailbox). A fenced backend can finish neither, and has not replicated them.

// UndoInterrupted returns the writes that remove a fenced backend's reservations, and restore the old names that its replica has.
func UndoInterrupted(v *fsm.View, backend mbox.Server, has map[mbox.Name]bool, by mbox.Session) (writes []mbox.Write) {
	for _, e := range pairjob.ReservationsAt(v, backend) {
		writes = append(writes, mbox.Write{Kind: mbox.Remove, Name: e.Name, IfIndex: e.Index, By: by})
	}

	for _, name := range slices.Sorted(maps.Keys(interruptedRenames(v))) {
		left, deleted := v.Tombstone(name)
		inbox, _ := v.Get(fsm.MoveRoot(name))
		hasOwner := fsm.MoveRoot(name) == name || inbox.Location.Server() == backend
		if deleted && has[name] && hasOwner && left.Location.Server() == backend {
			writes = append(writes, mbox.Write{Kind: mbox.EndSession, Name: name, By: mbox.Session{ID: left.Session, Flags: mbox.RenameRefused}})
		}
	}
	return writes
}
