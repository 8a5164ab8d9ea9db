package simcyrus

import (
	"crypto/sha1"
	"fmt"
	"hash/crc32"
	"slices"
	"time"

	"murder/internal/mbox"
)

// mailbox is a directory of the spool. It can have files that its index does not list.
type mailbox struct {
	files      map[uint32]string // by UID
	unwritable bool

	validity, lastUID     uint32
	modseq, deletedModseq uint64
	lastAppend            int64
	records               []record
	annotations           []annotation
}

type annotation struct{ entry, user, value string }

// record is a line of the index. Its flags are replaced, never changed, because snapshots share them.
type record struct {
	uid                     uint32
	modseq                  uint64
	guid                    string
	size                    int
	flags                   []string
	expunged                bool
	arrived, saved, updated int64
}

func guidOf(text string) string { return fmt.Sprintf("%x", sha1.Sum([]byte(text))) }

// open returns a mailbox once no other process holds its owner's lock (mailbox.c, mailbox_open_advanced).
func (p *process) open(name mbox.Name, write bool) (entry, *mailbox, error) {
	p.awaitUnlocked(storageKey)
	p.awaitUnlocked(p.ownerKey(name))
	e, err := p.lookup(name)
	m := p.disk.directories[e.id]
	switch {
	case err != nil:
		return e, nil, err
	case e.moving:
		return e, nil, errMoved
	case m == nil, p.spool == SpoolGone, write && p.spool == SpoolReadOnly:
		return e, nil, errIO
	}
	return e, m, nil
}

// checksum covers the messages that are not expunged (mailbox.c, crc_basic).
func (m *mailbox) checksum() (sum uint32) {
	for _, r := range m.live() {
		sum ^= crc32.ChecksumIEEE(fmt.Append(nil, r.uid, r.modseq, r.updated, r.flags, r.arrived, r.guid))
	}
	return sum
}

// sameChecksum takes 0 for unknown (mailbox.c, mailbox_crceq).
func sameChecksum(a, b uint32) bool { return a == b || a == 0 || b == 0 }

func (m *mailbox) live() []record {
	return slices.DeleteFunc(slices.Clone(m.records), func(r record) bool { return r.expunged })
}

// find returns nil if the index has no such record.
func (m *mailbox) find(uid uint32) *record {
	i, found := slices.BinarySearchFunc(m.records, uid, func(r record, uid uint32) int { return int(r.uid) - int(uid) })
	if !found {
		return nil
	}
	return &m.records[i]
}

// touch gives a record the next mod-sequence (mailbox.c, mailbox_rewrite_index_record).
func (m *mailbox) touch(r *record) {
	m.modseq++
	r.modseq, r.updated = m.modseq, time.Now().Unix()
}

func (p *process) canStore(m *mailbox) bool { return p.spool == SpoolWorking && !m.unwritable }

// store adds a record as it is, with its file unless text is empty (mailbox.c, mailbox_append_index_record).
func (m *mailbox) store(r record, text string) {
	m.records, m.lastUID = append(m.records, r), r.uid
	if text != "" {
		m.files[r.uid] = text
	}
}

// add stores a message under the next UID.
func (m *mailbox) add(r record, text string) uint32 {
	r.uid, m.lastAppend = m.lastUID+1, time.Now().Unix()
	m.touch(&r)
	m.store(r, text)
	return r.uid
}

func newRecord(text string, flags []string) record {
	now := time.Now().Unix()
	return record{guid: guidOf(text), size: len(text), flags: flags, arrived: now, saved: now}
}

// purge removes the expunged messages, and remembers their highest mod-sequence (mailbox.c, mailbox_index_repack).
func (m *mailbox) purge() {
	for _, r := range m.records {
		if r.expunged {
			delete(m.files, r.uid)
			m.deletedModseq = max(m.deletedModseq, r.modseq)
		}
	}
	m.records = m.live()
}

// commit ends a change. With expunge_mode: immediate, a repack follows (mailbox.c, mailbox_close and _delayed_cleanup).
func (p *process) commit(name mbox.Name, m *mailbox) {
	if p.option("expunge_mode", "delayed") == "immediate" {
		m.purge()
	}
	p.logMailbox(name)
}

// setAnnotation removes an annotation whose value is empty.
func setAnnotation(list []annotation, a annotation) []annotation {
	list = slices.DeleteFunc(slices.Clone(list), func(old annotation) bool { return old.entry == a.entry && old.user == a.user })
	if a.value != "" {
		list = append(list, a)
	}
	return sortAnnotations(list)
}

func sortAnnotations(list []annotation) []annotation {
	slices.SortFunc(list, func(a, b annotation) int {
		return slices.Compare([]string{a.entry, a.user}, []string{b.entry, b.user})
	})
	return list
}
