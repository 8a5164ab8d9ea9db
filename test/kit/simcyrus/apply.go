package simcyrus

import (
	"cmp"
	"errors"
	"slices"

	"murder/internal/mbox"
)

// This file follows the commands of sync_support.c that change messages or remove users.

// applyMailbox follows sync_apply_mailbox.
func (p *process) applyMailbox(f folder, local bool) error {
	defer p.lockOwner(f.name)()
	if f.kind != present {
		p.update(entry{name: f.name, kind: f.kind, id: f.id, modseq: f.highestModseq})
		return nil
	}

	m, err := p.openOrReplace(f, local)
	if err != nil {
		return err
	}
	hasChanged := f.sinceModseq != m.modseq || !sameChecksum(f.sinceChecksum, m.checksum())
	isAhead := f.highestModseq < m.modseq || f.validity < m.validity || f.lastUID < m.lastUID
	switch {
	case f.sinceModseq != 0 && hasChanged:
		return errChanged
	case isAhead, slices.ContainsFunc(f.records, m.contradicts):
		return errChecksum
	}

	defer p.commit(f.name, m)
	if err := p.replicateACL(f.name, f.acl, cmp.Or(f.modseq, f.highestModseq)); err != nil {
		return err
	}
	if i := slices.IndexFunc(f.records, func(r record) bool { return p.cannotApply(m, r) }); i >= 0 {
		p.logf("abort: cannot store " + f.records[i].guid) // before the index is written
		p.exit()
	}
	m.annotations = f.annotations
	for _, r := range f.records {
		p.applyRecord(m, r)
	}
	m.lastUID, m.modseq, m.validity, m.lastAppend = f.lastUID, f.highestModseq, f.validity, f.lastAppend

	if !sameChecksum(f.checksum, m.checksum()) {
		return errChecksum
	}
	return nil
}

// openOrReplace creates the mailbox if it is missing, or if one that never had a message has its name (sync_apply_mailbox).
func (p *process) openOrReplace(f folder, local bool) (*mailbox, error) {
	e, m, err := p.open(f.name, true)
	holder := p.disk.ids[f.id]
	switch missing := errors.Is(err, errNonexistent); {
	case missing && holder.name != "" && holder.name != f.name && !holder.deleted:
		return nil, errMoved
	case missing:
	case err != nil || e.id == f.id:
		return m, err
	case m.lastUID > 0:
		return nil, errMoved
	default:
		if err := p.remove(f.name, change{local: local, force: true}); err != nil {
			return nil, err
		}
	}

	m, err = p.create(f.entry, f.highestModseq, change{local: local, replicated: true})
	if err == nil {
		m.modseq = 0
	}
	return m, err
}

// contradicts is the first pass of sync_mailbox_compare_update.
func (m *mailbox) contradicts(theirs record) bool {
	ours := m.find(theirs.uid)
	switch {
	case ours == nil:
		return theirs.uid <= m.lastUID && !theirs.expunged
	case ours.expunged && theirs.expunged:
		return false
	}
	return ours.guid != theirs.guid || ours.modseq > theirs.modseq || ours.expunged
}

func (p *process) cannotApply(m *mailbox, r record) bool {
	return r.uid > m.lastUID && !r.expunged && (p.staged[r.guid] == "" || !p.canStore(m))
}

// applyRecord is the second pass of sync_mailbox_compare_update.
func (p *process) applyRecord(m *mailbox, r record) {
	switch ours, text := m.find(r.uid), p.staged[r.guid]; {
	case ours != nil && !ours.expunged:
		*ours = r
	case r.uid <= m.lastUID:
	case text != "" && p.canStore(m):
		m.store(r, text)
	default: // sync_append_copyfile marks an expunged message as unlinked
		m.store(r, "")
	}
}

// applyExpunge follows sync_apply_expunge, which changes no mod-sequence.
func (p *process) applyExpunge(name mbox.Name, id string, uids []value) error {
	e, m, err := p.open(name, true)
	if err != nil {
		return err
	}
	if e.id != id {
		return errMoved
	}

	for _, uid := range uids {
		if r := m.find(uint32(uid.number())); r != nil {
			r.expunged = true
		}
	}
	p.commit(name, m)
	return nil
}

// restore follows sync_restore_mailbox, without a unique ID.
func (p *process) restore(f folder, local bool) error {
	defer p.lockOwner(f.name)()
	_, m, err := p.open(f.name, true)
	if errors.Is(err, errNonexistent) {
		m, err = p.create(entry{name: f.name, acl: f.acl}, 0, change{local: local, replicated: true})
	}
	if err != nil {
		return err
	}

	unstaged := func(r record) bool { return p.staged[r.guid] == "" && !r.expunged }
	if !p.canStore(m) || slices.ContainsFunc(f.records, unstaged) {
		return errIO
	}
	for _, r := range f.records {
		m.add(r, p.staged[r.guid])
	}
	p.commit(f.name, m)
	return nil
}

// removeUser follows sync_apply_unuser, which leaves the deleted folders.
func (p *process) removeUser(user mbox.UserID, how change) error {
	inbox := p.cfg.Namespace.Inbox(user)
	defer p.lockOwner(inbox)()
	for _, name := range slices.Clone(p.disk.subscriptions[user]) {
		p.subscribe(user, name, false)
	}

	kind := p.disk.entries[inbox].kind
	for _, e := range slices.Backward(p.userTree(user, present)) {
		if p.isDeleted(e.name) {
			continue
		}
		if err := p.remove(e.name, how); err != nil {
			return err
		}
	}

	if kind == absent || kind == tombstone {
		p.logChange(logEntry{kind: "UNUSER", user: user})
	} else {
		p.deleteUserData(user)
	}
	return nil
}
