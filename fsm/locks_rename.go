package fsm

import "murder/internal/mbox"

// followRename locks the new name of a locked user whom a backend renames. The old name stays locked, because a failover or a restore
// can bring it back. It runs after a successful write, before followSession.
//
// Cyrus: mboxlist_renamemailbox (mboxlist.c) commits locally, then sends DELETE, RESERVE and ACTIVATE. After a refusal it rolls back
// mailboxes.db, but not what mailbox_rename_nocopy has changed, so refusing is not safe.
func (m *Machine) followRename(w MailboxWrite, cur mbox.Entry) {
	if m.clusterVersion < Version6 || m.locks.len() == 0 || !w.Name.IsInbox() {
		return
	}

	lock, locked := m.locks.get(inboxOwner(m.renamedFrom(w, cur)))
	lock.User = inboxOwner(w.Name)
	if _, already := m.locks.get(lock.User); locked && !already {
		m.lockUser(lock, maxUserLocks)
	}
}

// renamedFrom returns the former name of the inbox that w creates, or "".
func (m *Machine) renamedFrom(w MailboxWrite, cur mbox.Entry) mbox.Name {
	if l, _ := m.leases.get(w.By.ID); w.Kind == mbox.Reserve && l.Direct {
		return l.Deleted
	}
	if w.By.ID != "" || w.Kind != mbox.Activate || cur.State == mbox.Active || cur.Transfer {
		return ""
	}

	// In a migration, the old master's changes have no session. But the inbox is first activated with its old ACL, which names
	// its former owner (imapd.c, cmd_rename calls user_renameacl afterwards).
	for id := range w.ACL.Entries {
		inbox := mbox.Namespace{Virtual: true}.Inbox(mbox.UserID(id))
		t, deleted := m.tombstones.get(inbox)
		if deleted && t.ACL == w.ACL && t.Location.Server() == w.Location.Server() {
			return inbox
		}
	}
	return ""
}

// inboxOwner returns "" for a name that is not an inbox.
func inboxOwner(name mbox.Name) string {
	if !name.IsInbox() {
		return ""
	}
	owner, _ := mbox.Namespace{}.Owner(name)
	return string(owner)
}
