package userstatus

import (
	"slices"
	"time"

	"murder/cluster/admin"
	"murder/cluster/admin/names"
	"murder/cluster/consensus/lineage"
	"murder/fsm"
	"murder/internal/mbox"
)

// removal is what has become of an inbox that the map no longer has.
type removal struct {
	at      time.Time
	newName mbox.UserID // after a rename
	kept    bool        // Cyrus has a deleted copy
}

// findRemoval returns nil if nothing shows that the inbox has existed.
func findRemoval(v *fsm.View, ns mbox.Namespace, inbox mbox.Name) *removal {
	var r removal
	copies := names.Deleted(v, ns, inbox)
	if i := slices.IndexFunc(copies, func(c names.Copy) bool { return c.Original == inbox }); i >= 0 {
		r.at, r.kept = copies[i].At, true
	}
	if t, ok := v.Tombstone(inbox); ok {
		r.at = time.Unix(t.At, 0)
	}

	if next, at := lineage.RenamedTo(v, inbox); next.IsInbox() && next != inbox {
		r.at = at
		r.newName, _ = ns.Owner(next)
	}

	if r.at.IsZero() {
		return nil
	}
	return &r
}

// removed never suggests a new inbox, which would stand in the way of the old one.
func (f *facts) removed() verdict {
	r := f.removal
	when := " on " + timeText(r.at)

	switch {
	case r.newName != "":
		return no("no_mailbox", "the user was renamed to "+string(r.newName)+when, admin.Suggest("user status", r.newName))
	case r.kept:
		return no("no_mailbox", "the user was deleted"+when, admin.Suggest("mailbox undelete", f.inboxArgument())).
			and("Cyrus still has the mail. Do not create a new inbox: it would take the old one's name.")
	}
	return no("no_mailbox", "the inbox was removed from the map"+when, admin.Suggest("mailbox history", f.status.Inbox)).
		and("There is no deleted copy. Unless it was renamed, restore it from the backend's backup.")
}
