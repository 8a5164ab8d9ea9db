package simcyrus

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"murder/internal/mbox"
)

// updateMailbox follows sync_do_update_mailbox. theirs is nil if the server lacks the folder.
func (r *replica) updateMailbox(e entry, theirs *folder) error {
	if e.kind == intermediate { // without LOCAL_, and Cyrus ignores the result
		_ = r.apply("MAILBOX " + r.formatFolder(folder{entry: e, highestModseq: e.modseq}, false))
		return nil
	}

	err := r.updateOnce(e, theirs, false)
	if errors.Is(err, errChecksum) {
		err = r.updateAgain(e)
	}
	if !errors.Is(err, errChecksum) && !errors.Is(err, errAgain) {
		return err
	}

	if err := r.reconcile(e.name); err != nil {
		return err
	}
	return r.updateAgain(e)
}

// updateAgain is the attempt with SYNC_FLAG_ISREPEAT.
func (r *replica) updateAgain(e entry) error {
	remote, err := r.get("MAILBOXES " + r.quoteAll([]mbox.Name{e.name}))
	if err != nil {
		return err
	}
	if len(remote.folders) == 0 {
		return r.updateOnce(e, nil, true)
	}
	return r.updateOnce(e, &remote.folders[0], true)
}

// updateOnce follows update_mailbox_once.
func (r *replica) updateOnce(wanted entry, theirs *folder, repeated bool) error {
	p := r.p
	e, m, err := p.openOwn(wanted)
	switch {
	case err != nil:
		return ignoreMissing(err)
	case e.id != wanted.id:
		return errMoved
	case theirs == nil:
		return r.sendMailbox(describe(e, m), m, folder{})
	case !repeated && m.deletedModseq > theirs.highestModseq: // it could not be told of a purged message
		return errAgain
	}

	m.validity = max(m.validity, theirs.validity)
	if theirs.modseq > e.modseq {
		_ = p.replicateACL(e.name, e.acl, theirs.modseq) // Cyrus ignores the result
		e.modseq = theirs.modseq
	}
	ours := describe(e, m)
	if ours.equals(*theirs) {
		return nil
	}
	if !repeated {
		ours.sinceModseq, ours.sinceChecksum = theirs.highestModseq, theirs.checksum
	}
	return r.sendMailbox(ours, m, *theirs)
}

// openOwn is open, except that an XFER has kept open the mailbox that it has marked as moving.
func (p *process) openOwn(e entry) (entry, *mailbox, error) {
	if e.moving {
		return e, p.disk.directories[e.id], nil
	}
	return p.open(e.name, true)
}

// equals follows is_unchanged.
func (f folder) equals(other folder) bool {
	return f.lastUID == other.lastUID && f.highestModseq == other.highestModseq && f.validity == other.validity &&
		f.acl == other.acl && f.modseq == other.modseq && slices.Equal(f.annotations, other.annotations) &&
		sameChecksum(f.checksum, other.checksum)
}

// sendMailbox sends the records that are newer than theirs, and the files of the new ones (sync_prepare_dlists).
func (r *replica) sendMailbox(ours folder, m *mailbox, theirs folder) error {
	var files []string
	for _, rec := range m.records {
		if rec.modseq <= theirs.highestModseq {
			continue
		}
		ours.records = append(ours.records, rec)
		if text := m.files[rec.uid]; text != "" && rec.uid > theirs.lastUID && !r.uploaded[rec.guid] {
			r.uploaded[rec.guid], files = true, append(files, formatFile(rec.guid, text))
		}
	}

	if len(files) > 0 {
		if err := r.apply("MESSAGE (" + strings.Join(files, " ") + ")"); err != nil {
			return err
		}
	}
	return r.apply("LOCAL_MAILBOX " + r.formatFolder(ours, true))
}

// reconcile follows mailbox_full_update: it copies back what only the server has, and gives new UIDs to messages in conflict.
func (r *replica) reconcile(name mbox.Name) error {
	p := r.p
	remote, err := r.get("FULLMAILBOX " + r.quote(string(name)))
	if err != nil {
		return err
	}
	theirs := remote.folders[0]

	unlock := p.lockOwner(name)
	defer unlock()
	e, m, err := p.openOwn(p.disk.entries[name])
	if err != nil {
		return err
	}
	files, err := r.fetchTheirs(e, m, theirs)
	if err != nil {
		return err
	}

	m.validity = max(m.validity, theirs.validity)
	if m.modseq < theirs.highestModseq {
		m.modseq, m.annotations = theirs.highestModseq+1, mergeAnnotations(m.annotations, theirs.annotations)
	} else {
		m.annotations = mergeAnnotations(theirs.annotations, m.annotations)
	}
	if err := p.replicateACL(name, e.acl, theirs.modseq); err != nil {
		return err
	}
	if m.storesToMerge(theirs, files) && !p.canStore(m) { // sync_append_copyfile or copy_local fails
		return errIO
	}
	stale := m.merge(theirs, files)
	p.commit(name, m)
	unlock()

	if len(stale) > 0 { // Cyrus only logs a failure
		_ = r.apply(fmt.Sprintf("EXPUNGE %%(MBOXNAME %s UNIQUEID %s UID (%s))", r.quote(string(name)), r.quote(e.id), strings.Join(stale, " ")))
	}
	return nil
}

func (m *mailbox) storesToMerge(theirs folder, files map[uint32]string) bool {
	trial := *m
	trial.records, trial.files = slices.Clone(m.records), maps.Clone(m.files)
	trial.merge(theirs, files)
	return len(trial.records) > len(m.records)
}

// mergeAnnotations follows apply_annotations.
func mergeAnnotations(losing, winning []annotation) []annotation {
	for _, a := range winning {
		losing = setAnnotation(losing, a)
	}
	return losing
}

// lacks reports whether the server has a message under a UID for which the mailbox has another or none.
func (m *mailbox) lacks(theirs record) bool {
	ours := m.find(theirs.uid)
	return !theirs.expunged && (ours == nil || ours.guid != theirs.guid)
}

// hasPurged is the test in copyback_one_record for a message that was expunged here.
func (m *mailbox) hasPurged(theirs record) bool {
	return theirs.uid <= m.lastUID && theirs.modseq < m.deletedModseq
}

// fetchTheirs is the first pass of mailbox_update_loop.
func (r *replica) fetchTheirs(e entry, m *mailbox, theirs folder) (map[uint32]string, error) {
	files := map[uint32]string{}
	for _, rec := range theirs.records {
		if !m.lacks(rec) || m.hasPurged(rec) {
			continue
		}
		responses, err := r.run(fmt.Sprintf("GET FETCH %%(MBOXNAME %s PARTITION %s UNIQUEID %s GUID %s UID %d)",
			r.quote(string(e.name)), partition, r.quote(e.id), rec.guid, rec.uid))
		if err != nil || responses[0].at(1).guid == "" {
			return nil, cmp.Or[error](err, errNonexistent)
		}
		files[rec.uid] = responses[0].at(1).text
	}
	return files, nil
}

// merge is the second pass, and the actions that it collects. It returns the UIDs to expunge on the server.
func (m *mailbox) merge(theirs folder, files map[uint32]string) (stale []string) {
	remote := &mailbox{records: theirs.records}
	var renumber []record
	for i := range m.records {
		ours := &m.records[i]
		switch other := remote.find(ours.uid); {
		case other != nil && other.guid == ours.guid:
			m.mergeRecord(ours, *other)
		case ours.uid <= theirs.lastUID && !ours.expunged:
			renumber = append(renumber, *ours)
		case ours.uid > theirs.lastUID && ours.modseq <= theirs.highestModseq:
			m.touch(ours)
		}
	}

	var copyBack []record
	for _, rec := range theirs.records {
		switch {
		case !m.lacks(rec):
		case rec.uid > m.lastUID:
			m.touch(&rec)
			m.store(rec, files[rec.uid])
		case m.hasPurged(rec):
			stale = append(stale, fmt.Sprint(rec.uid))
		default:
			stale, copyBack = append(stale, fmt.Sprint(rec.uid)), append(copyBack, rec)
		}
	}

	m.lastUID = max(m.lastUID, theirs.lastUID)
	for _, rec := range copyBack { // copy_remote
		m.add(rec, files[rec.uid])
	}
	for _, rec := range renumber { // copy_local
		m.add(rec, m.files[rec.uid])
		old := m.find(rec.uid)
		old.expunged = true
		m.touch(old)
	}
	return stale
}

// mergeRecord follows compare_one_record: an expunge wins, and otherwise the later flags.
func (m *mailbox) mergeRecord(ours *record, theirs record) {
	same := ours.modseq == theirs.modseq && ours.updated == theirs.updated && slices.Equal(ours.flags, theirs.flags)
	if ours.expunged == theirs.expunged && (same || ours.expunged) {
		return
	}

	ours.expunged = ours.expunged || theirs.expunged
	if theirs.modseq > ours.modseq && theirs.updated >= ours.updated {
		ours.flags = theirs.flags
	}
	m.touch(ours)
}
