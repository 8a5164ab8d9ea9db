package cyrussync

import (
	"context"
	"slices"

	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
)

// MirrorUnchanged replaces Rescue and Mirror for a root whose messages have changed on neither server since the failover. It
// reports false for any other. It writes no note, each of which costs Cyrus connections to MUPDATE (see Journal).
//
// names are the root's folders on either server. entry is zero unless the root's marks are still in the journal.
func (p *Pair) MirrorUnchanged(ctx context.Context, fo Failover, entry JournalEntry, root mbox.Name, names []mbox.Name) (bool, error) {
	if !p.Source.HasSieveFolders() { // see Folder.Replacing
		return false, nil
	}

	names = slices.Compact(slices.Sorted(slices.Values(names)))
	folders, err := p.Target.FoldersAmong(ctx, root, names)
	if err != nil {
		return false, at(p.Target, err)
	}
	copies, err := p.Source.FoldersAmong(ctx, root, names)
	if err != nil {
		return false, at(p.Source, err)
	}
	if len(folders) == 0 || len(folders) != len(names) || folders[0].Name != root {
		return false, nil
	}

	had := fo.received(folders[0])
	had.lowerTo(entry.marks)
	shared := func(f cyrusadmin.Folder) bool { return p.ReturnedIDs.IsShared(f.UniqueID) }
	if !slices.EqualFunc(folders, copies, had.unchanged) || slices.ContainsFunc(copies, shared) {
		return false, nil
	}

	for i, f := range folders {
		if err := p.Source.Apply(ctx, f.Replacing(copies[i]), nil); err != nil { // the gap would hide a new delivery
			return false, at(p.Source, err)
		}
	}
	back := &Pair{Source: p.Target, Target: p.Source}
	err = back.copyMeta(ctx, root, folders)
	return err == nil, err
}

// unchanged reports whether both copies of a folder are still as the failover has found the replica's, apart from the UIDGap.
func (r received) unchanged(a, b cyrusadmin.Folder) bool {
	m, noted := r[a.UniqueID]
	same := a.Name == b.Name && a.Identity() == b.Identity() && a.UIDValidity == b.UIDValidity &&
		a.CRC == b.CRC && a.AnnotationCRC == b.AnnotationCRC
	return noted && same && m.describes(a) && m.describes(b)
}

// describes reports whether a folder is at the mark, or has only been given the UIDGap since.
func (m mark) describes(f cyrusadmin.Folder) bool {
	return markOf(f) == m || markOf(f) == mark{m.uid + UIDGap, m.at, m.modSeq + UIDGap}
}
