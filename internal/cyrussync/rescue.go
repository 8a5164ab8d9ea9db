package cyrussync

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
	"murder/internal/spool"
)

// rescueBatch is how many messages are looked up in one pass over the target's hashes.
const rescueBatch = 8192

// Rescued counts what only the source has.
type Rescued struct {
	// Messages were appended at the target, or would be.
	Messages int
	Bytes    int64
	// NonMail are those of Messages that are events, contacts, files or scripts.
	NonMail int
	// Resent are messages that were not appended, because the MTA has delivered them to the target too.
	Resent int
	// Skipped are events and contacts that belong to no user, and messages whose file is missing or corrupt.
	Skipped int
	// Foreign are messages that may belong to an earlier owner of the name. ForeignFolder has some of them.
	Foreign       int
	ForeignFolder mbox.Name
}

// Rescue finds the messages of the root that have never reached the target, and appends each once, with its flags and date.
// With dryRun it only counts. It changes nothing at the source and can be repeated.
//
// It considers the messages after the UIDs that the failover or an earlier Rescue has noted, and compares them by content across
// all folders of the root. So one that the user has moved or deleted on either server does not come back. A message goes to the
// same folder, even if that was renamed, or else to one with its folder's name, which is created if necessary. Nothing is
// appended from a folder that may be an earlier owner's. With a zero Failover nothing is noted.
func (p *Pair) Rescue(ctx context.Context, fo Failover, root mbox.Name, dryRun bool) (Rescued, error) {
	return p.rescueInto(ctx, fo, root, undeleted(p.Source.Namespace(), root), dryRun)
}

// Renamed returns the name that the target has given to a user's inbox or a shared mailbox since the failover, or "".
func (p *Pair) Renamed(ctx context.Context, fo Failover, inbox cyrusadmin.Folder) (mbox.Name, error) {
	found, err := p.Target.FoldersByID(ctx, []string{inbox.UniqueID})
	if IsRefusal(err) || p.ReturnedIDs.IsShared(inbox.UniqueID) {
		return "", nil
	}
	now := byUniqueID(found)[inbox.UniqueID]
	ns := p.Target.Namespace()
	isShared := func(name mbox.Name) bool { _, personal := ns.Owner(name); return !personal && !ns.IsDeleted(name) }
	sameKind := inbox.Name.IsInbox() && now.Name.IsInbox() || isShared(inbox.Name) && isShared(now.Name)
	if _, takenOver := fo.received(now)[inbox.UniqueID]; !takenOver || !sameKind || now.Name == inbox.Name {
		return "", at(p.Target, err)
	}
	// Before Cyrus 3.6, two users with one unique ID have their own files, and do not count as shared.
	if other, err := p.Source.States(ctx, []mbox.Name{now.Name}); err != nil || len(other) > 0 && other[0].UniqueID == inbox.UniqueID {
		return "", at(p.Source, err)
	}
	return now.Name, nil
}

// RescueRenamed is Rescue for a user whose inbox has the name that Renamed has returned.
func (p *Pair) RescueRenamed(ctx context.Context, fo Failover, root, renamed mbox.Name) (Rescued, error) {
	return p.rescueInto(ctx, fo, root, renamed, false)
}

func (p *Pair) rescueInto(ctx context.Context, fo Failover, root, into mbox.Name, dryRun bool) (Rescued, error) {
	folders, err := p.Source.Folders(ctx, root)
	if err != nil || len(folders) == 0 {
		return Rescued{}, at(p.Source, err)
	}
	ns := p.Source.Namespace()
	homes, err := p.Target.Folders(ctx, into)
	if err == nil && (len(homes) == 0 || homes[0].Name != into) {
		err = fmt.Errorf("%s: %w", root, cyrusadmin.ErrNoMailbox)
	}
	if err != nil {
		return Rescued{}, at(p.Target, err)
	}
	r := &rescue{Pair: p, dryRun: dryRun, failedOver: fo.At, known: &spool.Buffer{Dir: p.TempDir}, unread: homes, arrivals: newArrivals(),
		homeByID: byUniqueID(homes), homeByName: byName(homes), root: homes[0], rootHere: undeleted(ns, root),
		had: fo.received(homes[0]), unreadHere: slices.Clone(folders), hereByID: byUniqueID(folders)}
	defer r.known.Close()
	r.sameOwner = folders[0].Name == r.rootHere && folders[0].Identity() == homes[0].Identity()
	if err := p.lowerToCommon(ctx, r.had, folders, r.homeByID); err != nil {
		return Rescued{}, err
	}
	done := received{}
	for _, f := range deletedLast(ns, folders) {
		home, isThere := r.homeByID[f.UniqueID]
		if _, noted := r.had[f.UniqueID]; r.had.covers(f) || f.SameMessages(home) || ns.IsDeleted(f.Name) && (isThere || noted) {
			continue
		}
		left := r.result.Skipped + r.result.Foreign
		if err := r.folder(ctx, f); err != nil {
			return r.result, fmt.Errorf("recovering messages of %s: %w", f.Name, err)
		}
		if r.result.Skipped+r.result.Foreign == left {
			done[f.UniqueID] = markOf(f)
		}
	}
	if r.result.Messages > 0 && !dryRun { // before the note says that the target has them
		if err := p.persist(ctx, server(p.Target)); err != nil {
			return r.result, err
		}
	}
	if len(done) > 0 && !dryRun && r.sameOwner && fo != (Failover{}) {
		if _, err := fo.advance(ctx, p.Target, homes[0].Name, func(had received) { maps.Copy(had, done) }); err != nil {
			return r.result, at(p.Target, err)
		}
	}
	return r.result, p.unstage(ctx)
}

// covers reports whether the target has had every message of a folder at the source.
func (r received) covers(f cyrusadmin.Folder) bool {
	m, noted := r[f.UniqueID]
	return f.LastUID <= m.uid || noted && m.describes(f) // MirrorUnchanged does not advance the mark
}

// lowerToCommon corrects had for a source that was restored from a backup. That has given new messages the UIDs of others that
// the target has had, so the noted UID says nothing about them.
func (p *Pair) lowerToCommon(ctx context.Context, had received, folders []cyrusadmin.Folder, homes map[string]cyrusadmin.Folder) error {
	var rescued uint64
	if len(folders) > 0 {
		rescued = notedAt(folders[0])
	}
	for _, f := range folders {
		home, isThere := homes[f.UniqueID]
		if !isThere && p.Dropped != nil && p.Dropped(f.Name) {
			delete(had, f.UniqueID)
		}
		m := had[f.UniqueID]
		if setBack := isThere && home.LastUID < m.uid && !p.Target.Namespace().IsDeleted(home.Name); setBack {
			// The target was restored from a backup, such as one with the incomplete copy of a move.
			m = mark{uid: home.LastUID}
			had[f.UniqueID] = m
		}
		// A replica has no time while it receives a folder in batches (sync_support.c, sync_prepare_dlists).
		since := max(m.at, rescued)
		newer := m.at > 0 && f.LastAppend() > since
		if !isThere && !newer || min(m.uid, f.LastUID) == 0 || f.CRC != 0 && f.CRC == home.CRC || p.Source.Namespace().IsDeleted(f.Name) {
			continue
		}
		list, err := p.dump(ctx, p.Source, f.Name)
		if err != nil {
			return err
		}
		common, diverged, err := p.replicatedUpTo(ctx, list, home)
		if diverged {
			m.uid = min(m.uid, common)
		}
		if restored := HadUpTo(f, home) < home.LastUID; restored && !p.Target.Namespace().IsDeleted(home.Name) {
			m = mark{uid: min(m.uid, common)}
		}
		// If the user has purged the target's message, only the time shows the difference.
		if err == nil && newer {
			err = eachRecord(list, func(r cyrusadmin.Record) error {
				if saved := r.Saved(); r.UID <= m.uid && saved > since && saved <= f.LastAppend() { // a snoozed message has a later one
					m.uid = r.UID - 1
				}
				return nil
			})
		}
		if list.Close(); err != nil {
			return err
		}
		had[f.UniqueID] = m
	}
	return nil
}

// Replicated reports whether each message of the source's folders has reached the target's folder with the same unique ID.
// Rescue then has nothing to do. Unlike Rescue it sends no LIST: for an administrator, Cyrus scans all mailboxes whatever the
// pattern (mboxlist.c, mboxlist_do_find).
func (p *Pair) Replicated(ctx context.Context, fo Failover, folders, copies []cyrusadmin.Folder) (bool, error) {
	homes, had := byUniqueID(copies), received{}
	if len(copies) > 0 {
		had = fo.received(copies[0])
	}
	if err := p.lowerToCommon(ctx, had, folders, homes); err != nil {
		return false, err
	}
	for _, f := range folders {
		if _, noted := had[f.UniqueID]; noted && had.covers(f) {
			continue
		} else if noted {
			return false, nil
		}
		home, ok := homes[f.UniqueID]
		if !ok {
			return false, nil
		}
		if f.LastUID == 0 || f.SameMessages(home) || p.Source.Namespace().IsDeleted(f.Name) {
			continue
		}
		late := false
		if err := p.eachLate(ctx, f, home, had, func(cyrusadmin.Record) error { late = true; return nil }); err != nil || late {
			return false, err
		}
	}
	return true, nil
}

type rescue struct {
	*Pair
	dryRun     bool
	failedOver int64 // in Unix seconds, or 0
	homeByID   map[string]cyrusadmin.Folder
	hereByID   map[string]cyrusadmin.Folder // the source's folders
	homeByName map[mbox.Name]cyrusadmin.Folder
	root       cyrusadmin.Folder // at the target
	rootHere   mbox.Name         // its name at the source, as it was before any deletion
	had        received
	unreadHere []cyrusadmin.Folder // the source's folders whose earlier messages are not in known yet
	known      *spool.Buffer       // the GUIDs at the target, one per line
	unread     []cyrusadmin.Folder // the target's folders that are not in known yet
	sameOwner  bool                // the root is the same mailbox at the target, by its unique ID
	arrivals   arrivals
	result     Rescued
}

// isOwn reports whether a folder of the source is known to belong to the root's owner at the target. A name can be given to
// another person after a deletion or a rename, and Cyrus keeps the deleted folders of all its owners side by side.
func (r *rescue) isOwn(f cyrusadmin.Folder) bool {
	ns := r.Source.Namespace()
	if r.ReturnedIDs.IsShared(f.UniqueID) {
		return false
	}
	if home, ok := r.homeByID[f.UniqueID]; ok && home.Identity() == f.Identity() && !ns.IsDeleted(home.Name) {
		return true
	}
	return r.sameOwner && !ns.IsDeleted(f.Name)
}

// eachLate calls each for the messages of f that replication has not brought to home.
func (p *Pair) eachLate(ctx context.Context, f, home cyrusadmin.Folder, had received, each func(cyrusadmin.Record) error) error {
	list, err := p.dump(ctx, p.Source, f.Name)
	if err != nil {
		return err
	}
	defer list.Close()
	replicated, noted := had[f.UniqueID]
	if !noted { // an earlier release has done the failover
		if replicated.uid, _, err = p.replicatedUpTo(ctx, list, home); err != nil {
			return err
		}
	}
	return eachRecord(list, func(record cyrusadmin.Record) error {
		if record.UID <= replicated.uid || record.Expunged() {
			return nil
		}
		return each(record)
	})
}

func (r *rescue) folder(ctx context.Context, f cyrusadmin.Folder) error {
	var candidates []cyrusadmin.Record
	memory := 0
	err := r.eachLate(ctx, f, r.homeByID[f.UniqueID], r.had, func(record cyrusadmin.Record) error {
		if candidates, memory = append(candidates, record), memory+record.Memory(); len(candidates) < rescueBatch && memory < batchMemory {
			return nil
		}
		full := candidates
		candidates, memory = nil, 0
		return r.appendUnknown(ctx, f, full)
	})
	if err != nil {
		return err
	}
	return r.appendUnknown(ctx, f, candidates)
}

// replicatedUpTo returns the highest UID that is the same message in both copies of a folder. Replication keeps the order, so
// an earlier message that the target lacks was deleted and purged there. diverged means that a later UID is two different messages.
func (p *Pair) replicatedUpTo(ctx context.Context, list *spool.Buffer, home cyrusadmin.Folder) (uid uint32, diverged bool, err error) {
	if home.Name == "" {
		return 0, false, nil
	}
	other, err := p.dump(ctx, p.Target, home.Name)
	if err != nil {
		return 0, false, err
	}
	defer other.Close()
	a, errA := cyrusadmin.NewFolderReader(list.Reader())
	b, errB := cyrusadmin.NewFolderReader(other.Reader())
	if err := errors.Join(errA, errB); err != nil {
		return 0, false, err
	}
	err = merge(a, b, func(x, y cyrusadmin.Record) error {
		if x.UID == y.UID {
			// A later match is chance: a message that an MTA delivered to both, or one that was rescued before.
			if diverged = diverged || x.GUID != y.GUID; !diverged {
				uid = x.UID
			}
		}
		return nil
	})
	return uid, diverged, err
}

func (r *rescue) appendUnknown(ctx context.Context, f cyrusadmin.Folder, candidates []cyrusadmin.Record) error {
	if len(candidates) == 0 || isTransient(f) {
		return nil
	}
	if err := r.learnFor(ctx, f); err != nil { // only now, because most users have no candidates
		return err
	}
	unknown := make(map[string]bool, len(candidates))
	for _, record := range candidates {
		unknown[record.GUID] = true
	}
	lines := bufio.NewScanner(r.known.Reader())
	for lines.Scan() {
		delete(unknown, string(lines.Bytes()))
	}
	if err := lines.Err(); err != nil {
		return err
	}
	var b batch
	for _, record := range candidates {
		if !unknown[record.GUID] {
			continue
		}
		if delete(unknown, record.GUID); !r.isOwn(f) {
			r.result.Foreign, r.result.ForeignFolder = r.result.Foreign+1, f.Name
		} else if !f.IsMail() && !r.root.Name.IsInbox() {
			r.result.Skipped++
		} else if b.add(record, true) {
			if err := r.restore(ctx, f, b.take()); err != nil {
				return err
			}
		}
	}
	return r.restore(ctx, f, b.take())
}

func (r *rescue) restore(ctx context.Context, f cyrusadmin.Folder, records []cyrusadmin.Record) error {
	records, err := r.withoutResent(ctx, f, records)
	if err != nil {
		return err
	}

	if len(records) > 0 && !r.dryRun {
		home := r.destination(f)
		partition, wanted := cmp.Or(home.Partition, r.root.Partition), len(records)
		if err := r.stage(ctx, f, partition, records); err != nil {
			return err
		}
		records = slices.DeleteFunc(records, func(record cyrusadmin.Record) bool { return !r.isStaged(partition, record) })
		r.result.Skipped += wanted - len(records)
		if user, ok := owner(r.root.Name); ok && IsRescueFolder(home.Name) { // many clients show no other folders
			if err := r.Target.Subscribe(ctx, user, home.Name, true); err != nil {
				return at(r.Target, err)
			}
		}
		account := slices.Sorted(maps.Keys(r.homeByName))
		if err := r.Target.Restore(ctx, home.Name, partition, ownersRights(r.root), records, account); err != nil {
			return r.written(err)
		}
	}
	if !f.IsMail() {
		r.result.NonMail += len(records)
	}
	for _, record := range records {
		r.result.Messages++
		r.result.Bytes += int64(record.Size)
		if err := r.remember(record); err != nil {
			return err
		}
	}
	return nil
}

// undeleted returns the name that a deleted mailbox had, and any other name unchanged. Cyrus: mboxname_todeleted puts a
// prefix before the name and the time after it.
func undeleted(ns mbox.Namespace, name mbox.Name) mbox.Name {
	_, local := name.Split()
	first, last := strings.IndexByte(string(local), '.'), strings.LastIndexByte(string(local), '.')
	if !ns.IsDeleted(name) || first == last {
		return name
	}
	return name[:len(name)-len(local)] + local[first+1:last]
}
