package lineage

import (
	"strings"

	"murder/fsm"
	"murder/internal/mbox"
)

// Departures returns the present names of the mailboxes that have left a name, with "" for one that no longer exists. witnessed
// is false if a record of one was removed without a deletion, as after a restore: a replica may then have its only copy.
func (h History) Departures(v *fsm.View, name mbox.Name) (present []mbox.Name, witnessed bool) {
	left := map[mbox.Name]bool{name: true}
	for _, l := range h.AllLives(name) {
		if l.Name != name {
			present, left[l.LastLeft] = append(present, l.Name), true
		}
	}

	for e := range allEvents(v) {
		if left[e.Name] && removesRecord(e) && !followsCommand(e) && !v.InDeletedTree(e.Name) {
			return present, false
		}
	}
	return present, true
}

// followsCommand reports whether a record was removed for a DELETE or RENAME. With delete_mode: immediate, the backend reports no
// deletion, so the frontend's session or "mailbox delete" removes the record.
func followsCommand(e fsm.Event) bool {
	forBackend := strings.HasPrefix(e.Session, "imap-") || strings.HasPrefix(e.Session, "provision/")
	return (IsDeletion(e) || forBackend) && !mbox.Unwitnessed(e.Session)
}
