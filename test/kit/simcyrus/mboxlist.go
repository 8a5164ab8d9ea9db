package simcyrus

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"murder/internal/mbox"
)

// This file follows mboxlist.c. The callers hold the owners' locks.

type entryKind int

const (
	absent entryKind = iota
	present
	tombstone
	intermediate // a deleted mailbox that has children
)

// entry is the record of a name in mailboxes.db.
type entry struct {
	name     mbox.Name
	kind     entryKind
	moving   bool
	id       string
	acl      mbox.ACL
	validity uint32
	modseq   uint64 // foldermodseq
}

const sieveFolder = ".#sieve"

func (e entry) holdsScripts() bool { return strings.Contains(string(e.name), sieveFolder) }

// idRecord is that of a unique ID.
type idRecord struct {
	name    mbox.Name
	deleted bool
	history []mbox.Name
}

// lookup follows mboxlist_lookup.
func (p *process) lookup(name mbox.Name) (entry, error) {
	if e := p.disk.entries[name]; e.kind == present {
		return e, nil
	}
	return entry{}, errNonexistent
}

// update follows mboxlist_update_entry.
func (p *process) update(e entry) {
	d := p.disk
	if old := d.entries[e.name]; old.id != e.id && d.ids[old.id].name == e.name {
		delete(d.ids, old.id)
	}
	d.entries[e.name] = e
	if e.id == "" {
		return
	}

	before := d.ids[e.id]
	history := before.history
	if before.name != "" && before.name != e.name {
		history = slices.Concat([]mbox.Name{before.name}, history)
	}
	d.ids[e.id] = idRecord{e.name, e.kind == tombstone, history}
}

// drop is mboxlist_update_entry without an entry. It returns before it reaches the record of the unique ID.
func (p *process) drop(name mbox.Name) { delete(p.disk.entries, name) }

func (p *process) isDeleted(name mbox.Name) bool { return p.cfg.Namespace.IsDeleted(name) }

// owner is also that of a deleted folder, and empty for a shared mailbox (mboxname.c, mboxname_to_userid).
func (p *process) owner(name mbox.Name) mbox.UserID {
	if p.isDeleted(name) {
		name = mbox.Name(strings.Replace(string(name), "DELETED.", "", 1))
	}
	user, _ := p.cfg.Namespace.Owner(name)
	return user
}

// deletedName follows mboxname.c, mboxname_todeleted.
func deletedName(name mbox.Name) mbox.Name {
	_, local := name.Split()
	return mbox.Name(fmt.Sprintf("%sDELETED.%s.%X", name[:len(name)-len(local)], local, time.Now().Unix()))
}

// entries returns some entries in the order of the database.
func (p *process) entries(chosen func(entry) bool) []entry {
	list := slices.DeleteFunc(slices.Collect(maps.Values(p.disk.entries)), func(e entry) bool { return !chosen(e) })
	slices.SortFunc(list, func(a, b entry) int { return mbox.OrderDB.Compare(a.name, b.name) })
	return list
}

func (p *process) children(parent mbox.Name) []entry {
	return p.entries(func(e entry) bool { return e.kind == present && strings.HasPrefix(string(e.name), string(parent)+".") })
}

// userTree follows mboxlist_usermboxtree with MBOXTREE_DELETED: the deleted folders come last.
func (p *process) userTree(user mbox.UserID, kinds ...entryKind) []entry {
	part := func(deleted bool) []entry {
		return p.entries(func(e entry) bool {
			return slices.Contains(kinds, e.kind) && p.owner(e.name) == user && p.isDeleted(e.name) == deleted
		})
	}
	return append(part(false), part(true)...)
}

// parent follows mboxlist_findparent.
func (p *process) parent(name mbox.Name) (entry, bool) {
	for above, ok := name.Parent(); ok; above, ok = above.Parent() {
		if e, err := p.lookup(above); err == nil {
			return e, true
		}
	}
	return entry{}, false
}

// checkName follows mboxlist_create_namecheck, for an administrator.
func (p *process) checkName(name mbox.Name, withoutInbox bool) error {
	_, hasParent := p.parent(name)
	needsParent := p.owner(name) != "" && !name.IsInbox() && !p.isDeleted(name) && !withoutInbox
	switch {
	case strings.Contains(string(name), ";"): // mboxname.c, mboxname_policycheck
		return errBadName
	case p.disk.entries[name].kind == present:
		return errExists
	case needsParent && !hasParent:
		return errDenied
	}
	return nil
}

// change says how a mailbox is created, renamed or deleted.
type change struct {
	local      bool // without MUPDATE
	force      bool // also without an inbox, or if the mailbox cannot be opened
	replicated bool // it keeps the state that it is given
}

// create follows mboxlist_createmailbox, and mailbox.c, mailbox_create. That keeps the files in an old directory.
func (p *process) create(e entry, modseq uint64, how change) (*mailbox, error) {
	if err := p.checkName(e.name, how.force); err != nil {
		return nil, err
	}
	if p.spool != SpoolWorking {
		return nil, errIO
	}
	if above, _ := e.name.Parent(); p.owner(above) != "" && !above.IsInbox() && !p.isDeleted(above) && p.disk.entries[above].kind != present {
		return nil, p.notModelled("the parent that mboxlist_update_intermediaries creates for " + string(e.name))
	}

	old := p.disk.entries[e.name]
	if !how.replicated && old.kind == tombstone {
		e.validity = max(e.validity, old.validity+1)
	}
	if !how.replicated && old.kind == intermediate {
		e.id = cmp.Or(e.id, old.id)
	}
	e.kind, e.id, e.acl = present, cmp.Or(e.id, p.unique()), cmp.Or(e.acl, p.inheritedACL(e.name))
	e.validity, modseq = cmp.Or(e.validity, uint32(time.Now().Unix())+1), cmp.Or(modseq, 1)
	e.modseq = cmp.Or(e.modseq, modseq)

	m := &mailbox{files: map[uint32]string{}, validity: e.validity, modseq: modseq}
	if left := p.disk.directories[e.id]; left != nil {
		m.files = left.files
	}
	p.disk.directories[e.id] = m
	p.update(e)

	if !how.local {
		err := p.tellMaster(reserve(e.name, p.location()), activate(e.name, p.location(), e.acl))
		if err != nil {
			p.drop(e.name)
			delete(p.disk.directories, e.id)
			return nil, err
		}
	}
	p.logMailbox(e.name)
	return m, nil
}

// inheritedACL follows mboxlist_create_acl.
func (p *process) inheritedACL(name mbox.Name) mbox.ACL {
	if parent, ok := p.parent(name); ok {
		return parent.acl
	}
	if owner := p.owner(name); owner != "" {
		return mbox.ACL(owner + "\tlrswipkxtecdan\t")
	}
	return "anyone\tlrs\t"
}

// remove follows mboxlist_deletemailbox.
func (p *process) remove(name mbox.Name, how change) error {
	e := p.disk.entries[name]
	switch {
	case e.kind == absent:
		return errNonexistent
	case e.kind == intermediate:
		e.kind = tombstone
		p.update(e)
		return nil
	}

	_, m, err := p.open(name, true)
	if !how.local && (err == nil || how.force) {
		master, unreachable := p.connectMaster()
		if unreachable != nil { // even with force
			return unreachable
		}
		_, err = master.run(deleteRecord(name))
		master.logout()
	}
	if err != nil && !how.force {
		return err
	}

	marker := entry{name: name, kind: tombstone}
	if len(p.children(name)) > 0 {
		marker.kind = intermediate
	}
	if m != nil {
		marker.id, marker.validity, marker.modseq = e.id, m.validity, m.modseq+1
	}
	if p.isDeleted(name) {
		p.drop(name)
	} else {
		p.update(marker)
	}

	if m != nil {
		p.logMailbox(name) // mailbox.c, mailbox_delete_internal
		p.logChange(logEntry{kind: "UNMAILBOX", name: name})
		delete(p.disk.directories, e.id)
	}
	return nil
}

// removeAsConfigured follows delete_mode, and mboxlist_delayed_deletemailbox.
func (p *process) removeAsConfigured(name mbox.Name, how change) error {
	if p.deletesAtOnce() || p.isDeleted(name) {
		return p.remove(name, how)
	}
	return p.rename(name, deletedName(name), how)
}

func (p *process) deletesAtOnce() bool { return p.option("delete_mode", "delayed") == "immediate" }

// rename follows mboxlist_renamemailbox.
func (p *process) rename(from, to mbox.Name, how change) error {
	e, m, err := p.open(from, true)
	switch {
	case err != nil:
		return err
	case from.IsInbox() && !to.IsInbox() && !p.isDeleted(to):
		return errNotSupported
	}
	if err := p.checkName(to, how.force); err != nil {
		return err
	}

	if !how.replicated {
		m.modseq++
	}
	p.update(entry{name: from, kind: tombstone, id: e.id, validity: e.validity, modseq: m.modseq})
	e.name, e.validity, e.modseq = to, m.validity, m.modseq
	p.update(e)

	if !how.local {
		at := mbox.At(p.cfg.Name, "") // newpartition is set only for the legacy layout
		if err := p.tellMaster(deleteRecord(from), reserve(to, at), activate(to, at, e.acl)); err != nil {
			p.drop(to)
			e.name = from
			p.update(e)
			p.logMailbox(from)
			return err
		}
	}
	p.logChange(logEntry{kind: "RENAME", name: from, other: to})
	return nil
}

// setRights follows mboxlist_setacl: the change stays even if the master does not learn of it.
func (p *process) setRights(name mbox.Name, who, rights string) error {
	defer p.lockOwner(name)()
	e, m, err := p.open(name, true)
	if err != nil {
		return err
	}

	m.modseq++
	e.acl, e.modseq = changeACL(e.acl, who, rights), m.modseq
	p.update(e)
	defer p.logMailbox(name)
	return p.tellMaster(activate(name, p.location(), e.acl))
}

// changeACL follows lib/acl_afs.c, cyrus_acl_set.
func changeACL(acl mbox.ACL, who, change string) mbox.ACL {
	var changed mbox.ACL
	write := func(id, old string) {
		rights := mbox.ParseRights(change)
		switch {
		case id != who:
			changed += mbox.ACL(id + "\t" + old + "\t")
			return
		case strings.HasPrefix(change, "+"):
			rights |= mbox.ParseRights(old)
		case strings.HasPrefix(change, "-"):
			rights = mbox.ParseRights(old) &^ rights
		}
		if rights != 0 {
			changed += mbox.ACL(id + "\t" + rights.String() + "\t")
		}
	}

	listed := false
	for id, old := range acl.Entries {
		listed = listed || id == who
		write(id, old)
	}
	if !listed {
		write(who, "")
	}
	return changed
}

// replicateACL follows mboxlist_sync_setacls. It tells the master even for a LOCAL_ command.
func (p *process) replicateACL(name mbox.Name, acl mbox.ACL, modseq uint64) error {
	e := p.disk.entries[name]
	if e.acl == acl && e.modseq >= modseq {
		return nil
	}
	if e.moving {
		return errNotSupported
	}
	e.acl, e.modseq = acl, max(e.modseq, modseq)
	p.update(e)
	return p.tellMaster(activate(name, p.location(), acl))
}

// subscribe follows mboxlist_changesub, which logs nothing for a user without a subscription database.
func (p *process) subscribe(user mbox.UserID, name mbox.Name, add bool) {
	names, hasDatabase := p.disk.subscriptions[user]
	if !hasDatabase && !add {
		return
	}

	names = slices.DeleteFunc(names, func(n mbox.Name) bool { return n == name })
	if add {
		names = append(names, name)
		slices.Sort(names)
	}
	p.disk.subscriptions[user] = names
	p.logChange(logEntry{kind: "SUB", user: user, name: name})
}

// deleteUserData follows user.c, user_deletedata.
func (p *process) deleteUserData(user mbox.UserID) {
	delete(p.disk.subscriptions, user)
	p.killAll(func(other *process) bool { return other != p && other.user == user })
	p.logChange(logEntry{kind: "UNUSER", user: user})
}
