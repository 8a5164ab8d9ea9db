package lineage

import (
	"slices"
	"strings"

	"murder/fsm"
	"murder/internal/mbox"
)

// ReusedElsewhere says whether a name was given to a new mailbox, which a server has not held since.
func ReusedElsewhere(v *fsm.View, name mbox.Name, server mbox.Server) Answer {
	answer, deleted := reusedBeforeHistory(v, name), false
	for _, e := range eventsOf(v, name) {
		switch {
		case removesRecord(e):
			deleted = deleted || sawDeletion(e)
		case e.Kind == fsm.EventConflict, e.Kind == fsm.EventPhantom: // claims that were not applied
		case v.CurrentName(e.Location.Server()) == server:
			answer = No
		case e.Kind == fsm.EventMoved && v.CurrentName(e.Old.Server()) == server:
			answer = No
		case reusesName(e, deleted):
			answer = Yes
		}
	}
	return answer
}

// reusedBeforeHistory asks the table of reused inboxes, which outlasts the history. The lack of a row proves nothing:
// rows expire, and there are none from before cluster version 6.
func reusedBeforeHistory(v *fsm.View, name mbox.Name) Answer {
	answer := ifComplete(v, name, No)
	if r, tracked := v.Reuse(name); answer == Unknown && tracked && r.State != fsm.ReuseVacant {
		return Yes
	}
	return answer
}

func removesRecord(e fsm.Event) bool {
	return IsDeletion(e) || e.Location == "" && (e.Kind == fsm.EventRemoved || e.Kind == fsm.EventForced)
}

// sawDeletion is false for a comparison or a restore, which remove a record that its owner may still need.
func sawDeletion(e fsm.Event) bool {
	return IsDeletion(e) || !mbox.Unwitnessed(e.Session) || strings.HasPrefix(e.Session, mbox.FrontendSession)
}

// reusesName reports whether an event gives a name another mailbox. With Old, Cyrus has not reported the deletion.
func reusesName(e fsm.Event, deleted bool) bool {
	return e.Kind == fsm.EventReserved && (deleted || e.Old != "")
}

// ReusedInboxes returns the inboxes that were created between two views, under a name that a DELETE or RENAME had freed. After
// any other removal, or none, a repair or a restore may be bringing the same mailbox back. So may a write without a session, which
// is copied from Cyrus's master during a migration.
func ReusedInboxes(before, v *fsm.View) (names []mbox.Name) {
	for e := range v.LatestEvents {
		if e.Index <= before.Index() {
			break
		}
		if e.Kind != fsm.EventReserved || e.Old != "" || e.Session == "" || !e.Name.IsInbox() {
			continue
		}

		_, tracked := v.Reuse(e.Name) // this and the tombstone outlast the history
		t, buried := before.Tombstone(e.Name)
		freed := tracked && (!buried || t.ByBackend() && !mbox.Unwitnessed(t.Session))
		for _, other := range eventsOf(v, e.Name) {
			if removesRecord(other) {
				freed = tracked && other.N < e.N && followsCommand(other)
			}
		}
		if freed {
			names = append(names, e.Name)
		}
	}
	return names
}

// ReusedRoots returns the backend's inboxes and shared mailboxes that were created or moved there after a log index,
// under a name that may have been in use before.
func ReusedRoots(v *fsm.View, backend mbox.Server, since uint64) (names []mbox.Name) {
	for e := range v.LatestEvents {
		if e.Index <= since {
			break
		}
		arrives := e.Kind == fsm.EventReserved || movesRoot(e)
		if !arrives || fsm.MoveRoot(e.Name) != e.Name || v.InDeletedTree(e.Name) {
			continue
		}

		if now, _ := v.Get(e.Name); now.Location.Server() == backend && usedBefore(v, e).Possibly() {
			names = append(names, e.Name)
		}
	}
	return names
}

func usedBefore(v *fsm.View, e fsm.Event) Answer {
	if e.Old != "" || eventsOf(v, e.Name)[0].Index < e.Index {
		return Yes
	}
	return reusedBeforeHistory(v, e.Name)
}

// TakenSince says whether another mailbox has taken a name after a moment. arrivals are those of its Arrivals that
// the caller regards as other mailboxes.
func TakenSince(v *fsm.View, name mbox.Name, arrivals []Arrival, since Moment) Answer {
	if slices.ContainsFunc(arrivals, func(a Arrival) bool { return a.After(since) }) {
		return Yes
	}

	record, _ := v.Get(name)
	from, truncated := horizon(v, name)
	if truncated && from.After(since) && record.Index > since.Index {
		return Unknown
	}
	return No
}
