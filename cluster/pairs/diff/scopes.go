package diff

import (
	"maps"
	"slices"

	"murder/fsm"
	"murder/internal/cyrusadmin"
	"murder/internal/cyrussync"
	"murder/internal/mbox"
)

// Scopes returns what a backend stores outside its mailboxes, in batches for cyrusadmin.CopySettings. If anyone or a group may
// read one of them, every user of the site can have a seen state there. Those users are included only with everyone.
func Scopes(v *fsm.View, ns mbox.Namespace, backend mbox.Server, quotaRoots map[mbox.Name]bool, everyone bool) [][]cyrusadmin.Scope {
	hasInbox, open := map[mbox.UserID]bool{}, false
	add := func(user mbox.UserID) {
		inbox, _ := v.Get(ns.Inbox(user))
		hasInbox[user] = Covers(v, backend, inbox)
	}
	v.AscendAt(string(backend), func(e mbox.Entry) bool {
		if Covers(v, backend, e) {
			readers, anyone := cyrussync.Readers([]cyrusadmin.Folder{{Name: e.Name, ACL: e.ACL}})
			for _, user := range readers {
				add(user)
			}
			open = open || anyone
		}
		return true
	})
	v.Ascend("", func(e mbox.Entry) bool {
		if e.Name.IsInbox() && (open && everyone || Covers(v, backend, e)) {
			user, _ := ns.Owner(e.Name)
			add(user)
		}
		return true
	})

	scopes := []cyrusadmin.Scope{{}}
	for _, user := range slices.Sorted(maps.Keys(hasInbox)) {
		scopes = append(scopes, cyrusadmin.Scope{User: user, HasInbox: hasInbox[user]})
	}
	for root := range quotaRoots {
		if root != "" {
			scopes = append(scopes, cyrusadmin.Scope{QuotaRoot: root})
		}
	}
	return slices.Collect(slices.Chunk(scopes, 500))
}
