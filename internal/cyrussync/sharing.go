package cyrussync

import (
	"context"
	"hash/maphash"
	"slices"
	"time"

	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
)

// sharing returns the name of another mailbox that has the unique ID of one of the folders, and that folder. From Cyrus 3.6 on,
// such mailboxes have one directory. exist says whether the backend has the folders themselves.
func (x *Index) sharing(ctx context.Context, c *cyrusadmin.Client, folders []cyrusadmin.Folder, exist bool, since time.Time) (other mbox.Extern, with mbox.Name, err error) {
	if !c.HasSieveFolders() || !c.HasIDs() {
		return "", "", nil
	}
	naming, err := c.Naming(ctx)
	if err != nil {
		return "", "", err
	}
	l, err := x.recent(ctx, c, since)
	if err != nil {
		return "", "", err
	}
	if l != nil {
		if sure, err := x.stillAlone(ctx, c, l, naming, folders, exist); sure || err != nil {
			return "", "", err
		}
	}
	byID, listed := byUniqueID(folders), map[string]mbox.Extern{}
	err = c.IDs(ctx, func(name mbox.Extern, id string) {
		f, ok := byID[id]
		if !ok {
			return
		}
		own := naming.External(f.Name)
		// A folder that exists may just have been renamed, so only a second name counts.
		if first, twice := listed[id]; twice && name == own {
			other, with = first, f.Name
		} else if twice || !exist && name != own {
			other, with = name, f.Name
		}
		listed[id] = name
	})
	return other, with, err
}

// stillAlone reports whether a listing shows that no other mailbox has one of the folders' IDs now. A write to a folder would
// hide a newer duplicate from the ID's record, so it also looks for two other signs:
//   - The creation of a mailbox replaces the index in its directory, and so the UIDVALIDITY (Cyrus: mailbox.c, mailbox_create).
//   - The map has gained a mailbox with that ID. That covers a duplicate whose UIDVALIDITY happens to be the same.
func (x *Index) stillAlone(ctx context.Context, c *cyrusadmin.Client, l *listing, naming cyrusadmin.Naming, folders []cyrusadmin.Folder, exist bool) (bool, error) {
	if slices.ContainsFunc(folders, func(f cyrusadmin.Folder) bool { return !l.alone(f.UniqueID, naming.External(f.Name)) }) {
		return false, nil
	}
	current, same, err := stillOwnIDs(ctx, c, folders, exist)
	if !same || err != nil || !exist {
		return same, err
	}
	newer, complete := x.newer(ctx, c, l)
	if !complete {
		x.backend(server(c)).expire(l) // or every move would have the same doubt
		return false, nil
	}
	for _, f := range current {
		listed := l.find(f.UniqueID)
		switch {
		case slices.ContainsFunc(newer[f.UniqueID], func(name mbox.Name) bool { return name != f.Name }):
			return false, nil
		case len(listed) > 0 && listed[0].validity != f.UIDValidity:
			return false, nil
		case len(listed) == 0 && len(newer[f.UniqueID]) == 0: // a new folder must at least be in the map
			return false, nil
		}
	}
	return true, nil
}

// newer returns the names of the backend's mailboxes whose records have been written since a listing, by unique ID. It also
// reports whether it could read them all.
func (x *Index) newer(ctx context.Context, c *cyrusadmin.Client, l *listing) (names map[string][]mbox.Name, complete bool) {
	written, err := x.Map.Written(ctx, server(c), l.applied)
	if err != nil || len(written) == 0 {
		return nil, err == nil
	}
	folders, err := c.States(ctx, written)
	if err != nil {
		return nil, false
	}
	names = map[string][]mbox.Name{}
	for _, f := range folders {
		names[f.UniqueID] = append(names[f.UniqueID], f.Name)
	}
	read := byName(folders)
	return names, !slices.ContainsFunc(written, func(name mbox.Name) bool {
		_, at := x.Map.Place(name)
		return read[name].Name == "" && at == server(c)
	})
}

// find returns the entries with an ID, at most two.
func (l *listing) find(id string) []hashedID {
	hash := maphash.String(l.seed, id)
	first, _ := slices.BinarySearchFunc(l.ids, hash, compareID)
	end := first
	for end < min(first+2, len(l.ids)) && l.ids[end].id == hash {
		end++
	}
	return l.ids[first:end]
}

// alone reports whether no other name had the ID.
func (l *listing) alone(id string, name mbox.Extern) bool {
	found := l.find(id)
	return len(found) == 0 || len(found) == 1 && found[0].name == maphash.String(l.seed, string(name))
}

// stillOwnIDs reads the mailboxes with the folders' IDs, and reports whether they are still the folders. Cyrus keeps one record
// for each ID, which names the mailbox that was written last (mboxlist.c, mboxlist_update_entry).
func stillOwnIDs(ctx context.Context, c *cyrusadmin.Client, folders []cyrusadmin.Folder, exist bool) (owners []cyrusadmin.Folder, same bool, err error) {
	ids := make([]string, len(folders))
	for i, f := range folders {
		ids[i] = f.UniqueID
	}
	owners, err = c.FoldersByID(ctx, ids)
	now := byUniqueID(owners)
	return owners, err == nil && !slices.ContainsFunc(folders, func(f cyrusadmin.Folder) bool {
		owner, ok := now[f.UniqueID]
		return owner.Name != f.Name && (ok || exist)
	}), err
}
