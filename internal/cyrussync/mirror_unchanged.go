package cyrussync

import (
	"cmp"
	"context"
	"slices"

	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
)

// Candidate is a root for MirrorUnchanged.
type Candidate struct {
	Names []mbox.Name  // its folders on either server, the root first
	Entry JournalEntry // zero unless its marks are still in the journal
}

// MirrorUnchanged replaces Rescue and Mirror for the roots whose messages have changed on neither server since the failover, and
// returns them. It omits those with mail since a time in Unix seconds. Its round trips are shared by all candidates. It writes no
// note, each of which costs Cyrus connections to MUPDATE (see Journal).
func (p *Pair) MirrorUnchanged(ctx context.Context, fo Failover, candidates []Candidate, since int64) (roots []mbox.Name, _ error) {
	if !p.Source.HasSieveFolders() { // see Folder.Replacing
		return nil, nil
	}

	var names []mbox.Name
	for _, c := range candidates {
		names = append(names, c.Names...)
	}
	inUse, inUseErr := p.Target.States(ctx, names)
	copies, err := p.Source.States(ctx, names)
	if err := cmp.Or(at(p.Target, inUseErr), at(p.Source, err)); err != nil {
		return nil, err
	}

	var goals []cyrusadmin.Folder
	atTarget, atSource, found := byName(inUse), byName(copies), map[mbox.Name][]cyrusadmin.Folder{}
	for _, c := range candidates {
		root := c.Names[0]
		had := fo.received(atTarget[root])
		had.lowerTo(c.Entry.marks)
		if slices.ContainsFunc(c.Names, func(name mbox.Name) bool {
			old := atSource[name]
			return !had.unchanged(atTarget[name], old) || p.ReturnedIDs.IsShared(old.UniqueID) || int64(old.LastAppend()) >= since
		}) {
			continue
		}

		for _, name := range c.Names {
			found[root] = append(found[root], atTarget[name])
			goals = append(goals, atTarget[name].Replacing(atSource[name])) // the gap would hide a new delivery
		}
	}

	refused, err := p.Source.ApplyStates(ctx, goals)
	if err != nil {
		return nil, at(p.Source, err)
	}

	var scopes []cyrusadmin.Scope
	for root, folders := range found {
		if !slices.ContainsFunc(folders, func(f cyrusadmin.Folder) bool { return refused[f.Name] != nil }) {
			roots, scopes = append(roots, root), append(scopes, scopesOf(folders)...)
		}
	}
	return roots, cyrusadmin.CopySettings(ctx, p.Target, p.Source, scopes)
}

// scopesOf returns the settings of a root's folders, which begin with the root.
func scopesOf(folders []cyrusadmin.Folder) (scopes []cyrusadmin.Scope) {
	if user, isUser := owner(folders[0].Name); isUser {
		scopes = append(scopes, cyrusadmin.Scope{User: user, HasInbox: true})
	}
	readers, _ := Readers(folders)
	for _, user := range readers {
		scopes = append(scopes, cyrusadmin.Scope{User: user})
	}
	for _, f := range folders {
		if quota := (cyrusadmin.Scope{QuotaRoot: f.QuotaRoot}); f.QuotaRoot != "" && !slices.Contains(scopes, quota) {
			scopes = append(scopes, quota)
		}
	}
	return scopes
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
