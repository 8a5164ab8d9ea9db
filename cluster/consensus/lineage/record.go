package lineage

import (
	"slices"

	"murder/fsm"
	"murder/internal/mbox"
)

// NeverHeld says whether a name has never been on a server, under any of its names, nor on one that it has replaced.
func NeverHeld(v *fsm.View, name mbox.Name, server mbox.Server) Answer {
	for _, e := range eventsOf(v, name) {
		if holder := v.CurrentName(e.Old.Server()); holder == server || v.Serving(holder) == server {
			return No
		}
	}
	return ifComplete(v, name, Yes)
}

// LocationAt returns where a name was at a log index, or "" if the history shows no later change of its record.
func LocationAt(v *fsm.View, name mbox.Name, index uint64) mbox.Location {
	for _, e := range eventsOf(v, name) {
		if e.Index > index && e.Old != "" && e.Kind != fsm.EventConflict {
			return e.Old
		}
	}
	return ""
}

// MissingSince reports whether the history shows that a name's backend has lacked it after a log index.
func MissingSince(v *fsm.View, name mbox.Name, index uint64) bool {
	return slices.ContainsFunc(eventsOf(v, name), func(e fsm.Event) bool { return e.Kind == fsm.EventMissing && e.Index > index })
}

// Updated says whether a name's record has ever got another ACL or partition.
func Updated(v *fsm.View, name mbox.Name) Answer {
	if slices.ContainsFunc(eventsOf(v, name), func(e fsm.Event) bool { return e.Kind == fsm.EventUpdated }) {
		return Yes
	}
	return ifComplete(v, name, No)
}

// ACLInDoubt says whether a record's ACL may be wrong for the replica's mailbox: it came from a backup, or the name
// was reused up to Since. Only a gap after Since makes that Unknown. Every large site has one before, and its
// failovers would drop all rights that the replica has missed.
func (h History) ACLInDoubt(v *fsm.View, name mbox.Name) Answer {
	var restored, deleted, reused bool
	for _, e := range eventsOf(v, name) {
		deleted = deleted || removesRecord(e)
		switch e.Kind {
		case fsm.EventUpdated, fsm.EventActivated:
			restored = mbox.Unwitnessed(e.Session)
		case fsm.EventFound: // which need not have changed the ACL
			restored = restored || mbox.Unwitnessed(e.Session)
		case fsm.EventReserved:
			reused = reusesName(e, deleted) && e.Index <= h.Since
		}
	}

	switch record, _ := v.Get(name); {
	case restored || reused || h.Protected && h.Changed[name]:
		return Yes
	case h.Incomplete(record) || h.Blind():
		return Unknown
	}
	return No
}
