package cyrussync

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
)

// IsAutomatic reports whether a name is, or is below, one of the folders that Cyrus creates for a user on first use: #sieve,
// #calendars, #addressbooks and the like. It also returns that folder.
func IsAutomatic(name mbox.Name) (top mbox.Name, ok bool) {
	for parent, more := name.Parent(); more; parent, more = name.Parent() {
		if parent.IsInbox() {
			return name, strings.HasPrefix(string(name[len(parent):]), ".#")
		}
		name = parent
	}
	return "", false
}

// Missing is the part of a root that a failover has left on the old server.
type Missing struct {
	// ACLs has the folders that the map still has there.
	ACLs map[mbox.Name]mbox.ACL
	// InUse reports whether the map has a folder on the target.
	InUse func(mbox.Name) bool
	// SetAside are the target's mailboxes for which IsSetAside holds, and the deleted ones of no present user, by unique ID.
	SetAside map[string]cyrusadmin.Folder
	// Gap replaces UIDGap if it is larger.
	Gap uint32
	// OnlyAtSource may name all folders of a root of which the target has none. That saves the listings, each of which reads all
	// mailboxes of a backend.
	OnlyAtSource []mbox.Name
}

// SetAsideError is an ErrKept: a copy that a failover has set aside cannot get its name back.
type SetAsideError struct {
	Name, Copy mbox.Name
	Server     mbox.Server // that has Copy
	Refusal    error       // of the rename; nil if none was tried, because the source's mailbox has been emptied
}

func (e *SetAsideError) Error() string {
	const see = "; see docs/runbooks/failover.md#if-data-stays-on-the-old-server"
	if e.Refusal != nil {
		return fmt.Sprintf("its copy cannot be renamed back on %s: %v"+see, e.Server, e.Refusal)
	}
	return fmt.Sprintf("%s is empty, so %s on %s may be its only copy"+see, e.Name, e.Copy, e.Server)
}

func (*SetAsideError) Unwrap() error { return ErrKept }

// CopyMissing gives the target the missing folders of a root, with their quotas, subscriptions and seen state, and prepares
// them as TakeOver does. It adds the automatic folders that the target has never had. It deletes nothing and can be repeated.
//
// It returns the folders that the target now has under the source's name, and the missing ones that it has under another.
func (p *Pair) CopyMissing(ctx context.Context, fo Failover, root mbox.Name, m Missing) (copied []cyrusadmin.Folder, renamed []mbox.Name, err error) {
	_, whole := m.ACLs[root]
	var folders, found []cyrusadmin.Folder
	if m.OnlyAtSource == nil {
		folders, err = p.sourceFolders(ctx, root)
	} else {
		folders, err = p.sourceFoldersAmong(ctx, root, m.OnlyAtSource)
	}
	// Scripts from before Cyrus 3.6 are in no folder yet.
	if user, ok := owner(root); err == nil && ok && whole && m.SetAside[folders[0].UniqueID].Name == "" &&
		p.Source.HasSieveFolders() && !slices.ContainsFunc(folders, isScripts) {
		if err = at(p.Source, p.Source.MigrateScripts(ctx, user)); err == nil {
			folders, err = p.sourceFoldersAmong(ctx, root, append(names(folders), root+".#sieve"))
		}
		if err == nil && !slices.ContainsFunc(folders, isScripts) { // sieve_folder has another value
			folders, err = p.sourceFolders(ctx, root)
		}
	}
	if err != nil {
		return nil, nil, err
	}
	if m.OnlyAtSource == nil {
		found, err = p.Target.Folders(ctx, root)
	} else {
		found, err = p.Target.FoldersAmong(ctx, root, names(folders))
	}
	if err != nil {
		return nil, nil, at(p.Target, err)
	}
	have, taken := byUniqueID(found), byName(found)
	had, acls := fo.received(taken[root]), map[mbox.Name]mbox.ACL{}
	ns := p.Source.Namespace()
	reused := slices.ContainsFunc(folders[1:], func(f cyrusadmin.Folder) bool { return undeleted(ns, f.Name) == root })
	for _, f := range folders {
		_, automatic := IsAutomatic(f.Name)
		_, hadIt := had[f.UniqueID]
		acl, missing := m.ACLs[f.Name]
		if !whole && !missing && (!automatic || hadIt) {
			continue
		}
		old, exists := have[f.UniqueID]
		if !exists {
			old, exists = m.SetAside[f.UniqueID]
		}
		// A backend that was restored from a backup has brought back what its replica had deleted.
		hidden := IsSetAside(p.Target.Namespace(), old.Name) || missing && !hadIt && ns.IsDeleted(old.Name) && !ns.IsDeleted(f.Name)
		switch other, inUse := taken[f.Name]; {
		// Cyrus replaces a folder that has never had a message (sync_support.c, sync_apply_mailbox).
		case inUse && other.UniqueID != f.UniqueID && (!automatic || other.LastUID > 0):
			continue
		case hidden && f.IsEmptied(old) && IsSetAside(p.Target.Namespace(), old.Name):
			return nil, nil, &SetAsideError{Name: f.Name, Copy: old.Name, Server: server(p.Target)}
		case hidden && old.Identity() != f.Identity():
			return nil, nil, fmt.Errorf("first delete %s on %s with cyradm: it was deleted before the failover, and %s has its unique ID, so %w",
				old.Name, server(p.Target), f.Name, ErrRefused)
		case hidden && old.Name != f.Name:
			// Cyrus: mailbox.c, mailbox_rename_copy, refuses this with conversations in the old directory layout.
			if err = p.Target.LocalRename(ctx, old, f.Name); IsRefusal(err) {
				return nil, nil, &SetAsideError{Name: f.Name, Copy: old.Name, Server: server(p.Target), Refusal: err}
			}
			err = at(p.Target, err)
		case exists && old.Name != f.Name:
			if missing {
				renamed = append(renamed, f.Name)
			}
			continue
		case exists && old.ModSeq > 1: // 1 marks an interrupted copy
			if !missing && (!whole || m.InUse(f.Name)) {
				continue
			}
		case reused && ns.IsDeleted(f.Name): // it may be the earlier owner's, which Rescue reports
			continue
		default:
			err = p.copyWhole(ctx, f, have, root, folders[0].UniqueID)
		}
		if err == nil && exists && !hidden { // a power cut may have interrupted the earlier attempt
			err = p.repairCopy(ctx, f.Name)
		}
		if err != nil {
			return nil, nil, fmt.Errorf("copying %s: %w", f.Name, err)
		}
		// The source's ACL may be older than the map's. A folder that the map lacks may have been renamed or deleted since.
		if copied, acls[f.Name] = append(copied, f), f.ACL; missing {
			acls[f.Name] = CommonACL(f, acl)
		} else if whole && !ns.IsDeleted(f.Name) {
			acls[f.Name] = cmp.Or(ownersRights(f), NoRights)
		}
	}
	if len(copied) == 0 {
		return nil, renamed, nil
	}
	if err := errors.Join(p.unstage(ctx), p.copyMeta(ctx, root, copied), p.persist(ctx, server(p.Target))); err != nil {
		return nil, nil, err
	}
	failed, err := Takeover{Failover: fo, gap: m.Gap}.Prepare(ctx, p.Target, root, acls)
	if err == nil && len(failed) > 0 {
		name := slices.Min(slices.Collect(maps.Keys(failed)))
		err = fmt.Errorf("%w: %s: %w", ErrRefused, name, failed[name])
	}
	return copied, renamed, at(p.Target, err)
}

func (p *Pair) sourceFoldersAmong(ctx context.Context, root mbox.Name, among []mbox.Name) ([]cyrusadmin.Folder, error) {
	folders, err := p.Source.FoldersAmong(ctx, root, among)
	return folders, at(p.Source, cmp.Or(err, p.record(root, folders)))
}

// CommonACL returns the rights that both a folder and the map grant. A renamed user has rights only in the map.
func CommonACL(f cyrusadmin.Folder, mapped mbox.ACL) mbox.ACL {
	if ownersRights(f) == "" {
		f.ACL += ownersRights(cyrusadmin.Folder{Name: f.Name, ACL: mapped})
	}
	return cmp.Or(f.ACL.Common(mapped), NoRights)
}

// copyWhole copies a folder that the target lacks, or continues that. have are the target's folders by unique ID.
func (p *Pair) copyWhole(ctx context.Context, f cyrusadmin.Folder, have map[string]cyrusadmin.Folder, root mbox.Name, rootID string) error {
	if f.Name == root {
		if _, err := p.ensureRoot(ctx, f, have); err != nil {
			return err
		}
	}
	old, exists := have[f.UniqueID]
	if !exists {
		old = cyrusadmin.Folder{Name: f.Name, Partition: f.Partition}
		if home, ok := have[rootID]; ok {
			old.Partition = home.Partition
		}
	}
	if err := p.copyFolder(ctx, f, old); !errors.Is(err, errUnfinished) {
		return err
	}
	return fmt.Errorf("%w: run reconstruct on %s (Debian: cyrus reconstruct)",
		errors.Join(ErrRefused, errUnfinished), server(p.Source))
}

// copyMeta copies what replication sends apart from folders: their quotas, their readers' seen state and their owner's
// subscriptions. If the inbox is among them, all the user's subscriptions and the active script are copied.
func (p *Pair) copyMeta(ctx context.Context, root mbox.Name, folders []cyrusadmin.Folder) error {
	for _, f := range folders {
		if f.QuotaRoot == f.Name || f.Name == root {
			if err := p.copyQuota(ctx, f); err != nil {
				return err
			}
		}
	}
	readers, _ := Readers(folders)
	if _, err := p.CarrySeen(ctx, folders, readers); err != nil {
		return err
	}
	user, isUser := owner(root)
	if !isUser {
		return nil
	}

	read := p.Source.MetaOutsideFolders
	if slices.ContainsFunc(folders, isScripts) {
		read = p.Source.Meta
	}
	want, err := read(ctx, root)
	if err != nil {
		return at(p.Source, err)
	}

	names := byName(folders)
	_, whole := names[root]
	subscriptions := slices.DeleteFunc(want.Subscriptions, func(name mbox.Name) bool { return !whole && names[name].Name == "" })
	if err := p.addSubscriptions(ctx, user, subscriptions); err != nil {
		return at(p.Target, err)
	}
	if whole && want.HasSeen {
		if _, err := carrySeen(ctx, p.Source, p.Target, []mbox.UserID{user}, func(string) bool { return true }); err != nil {
			return err
		}
	}
	if want.ActiveScript == "" || !whole && !slices.ContainsFunc(folders, isScripts) {
		return nil
	}
	got, err := p.Target.Meta(ctx, root)
	if err == nil && got.ActiveScript == "" && slices.Contains(got.Scripts, want.ActiveScript) {
		err = p.Target.ActivateScript(ctx, user, want.ActiveScript)
	}
	return at(p.Target, err)
}

// addSubscriptions reads before it writes, because in a rejoin the target has nearly all of them.
func (p *Pair) addSubscriptions(ctx context.Context, user mbox.UserID, names []mbox.Name) error {
	if len(names) == 0 {
		return nil
	}
	got, err := p.Target.Subscriptions(ctx, user)
	if err != nil {
		return err
	}

	slices.Sort(got)
	for _, name := range names {
		if _, subscribed := slices.BinarySearch(got, name); subscribed {
			continue
		}
		if err := p.Target.Subscribe(ctx, user, name, true); err != nil {
			return err
		}
	}
	return nil
}
