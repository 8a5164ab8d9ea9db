package mailrestore

import (
	"strconv"
	"strings"

	"murder/cluster/consensus/lineage"
	"murder/fsm"
	"murder/internal/mailrepo"
	"murder/internal/mbox"
)

// recordedInbox compares a backup with the ID that the map keeps for a reused login name.
func recordedInbox(v *fsm.View, name mbox.Name, e mailrepo.Entry) (same, known bool) {
	row, _ := v.Reuse(name)
	id, digits, _ := strings.CutLast(e.Identity, "/")
	validity, _ := strconv.ParseUint(digits, 10, 32) // see Folder.Identity
	return row.ID.Matches(fsm.InboxID{UniqueID: id, UIDValidity: uint32(validity)}), row.ID.Known()
}

// home returns the name that a backup's account has now, or had last. taken means that the map has another account there. It needs
// no backend, and is overruled by one that can be read.
func (t *task) home(v *fsm.View, e mailrepo.Entry) (root mbox.Name, taken bool) {
	if later, found := t.newest[e.ID]; found {
		e = later
	}
	root = (&lineage.Past{View: v, Time: e.Saved}).Follow(e.Name)
	deleted := root == "" || t.ns.IsDeleted(root)
	row, _ := v.Reuse(e.Name)
	if same, _ := recordedInbox(v, e.Name, e); deleted || same && row.State != fsm.ReuseVacant {
		root = e.Name
	}

	if _, exists := v.Get(root); !exists {
		return root, false
	}
	if same, known := recordedInbox(v, root, e); known {
		return root, !same
	}
	other, listed := t.named[root]
	return root, deleted || listed && other.ID != e.ID || t.reusedUnread(root, e)
}

// reusedUnread recognizes an account that the last run could not read, and whose name had changed hands. A new cluster has no other
// record of that.
func (t *task) reusedUnread(root mbox.Name, e mailrepo.Entry) bool {
	if !root.IsInbox() || !e.Saved.Before(e.Run) {
		return false
	}
	saved, err := t.savedMap()
	if err != nil {
		t.note("WARNING: the map in the backup cannot be read, so a reused login name may not be noticed: %v", err)
		return false
	}
	same, known := recordedInbox(saved.View(), root, e)
	return known && !same
}
