package cyrussync

import (
	"context"
	"errors"
	"hash/maphash"
	"maps"
	"slices"
	"time"

	"murder/internal/cyrusadmin"
	"murder/internal/imapclient"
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
//
// A name that ctl_mboxlist -u or reconstruct -P adds has neither sign until it is pushed.
func (x *Index) stillAlone(ctx context.Context, c *cyrusadmin.Client, l *listing, naming cyrusadmin.Naming, folders []cyrusadmin.Folder, exist bool) (bool, error) {
	if slices.ContainsFunc(folders, func(f cyrusadmin.Folder) bool { return !l.alone(f.UniqueID, naming.External(f.Name)) }) {
		return false, nil
	}
	current, same, err := stillOwnIDs(ctx, c, folders, exist)
	if !same || err != nil || !exist {
		return same, err
	}
	newer, complete, err := x.newer(ctx, c, l)
	if !complete {
		x.backend(server(c)).expire(l) // or every move would have the same doubt
		return false, err
	}
	return !slices.ContainsFunc(current, func(f cyrusadmin.Folder) bool {
		if slices.ContainsFunc(newer[f.UniqueID], func(name mbox.Name) bool { return name != f.Name }) {
			return true
		}
		if listed := l.find(f.UniqueID); len(listed) > 0 {
			return listed[0].validity != f.UIDValidity
		}
		// A new folder has only the second sign. That must do for #sieve, which Prepare creates for most users.
		return !isScripts(f) || len(newer[f.UniqueID]) == 0
	}), nil
}

// newer returns the names of the backend's mailboxes whose records have been written since a listing, by unique ID. It also
// reports whether it could read them all. Each is read once, because that opens the mailbox.
func (x *Index) newer(ctx context.Context, c *cyrusadmin.Client, l *listing) (names map[string][]mbox.Name, complete bool, err error) {
	written, err := x.Map.Written(ctx, server(c), l.applied)
	if err != nil { // too many changes, or no quorum
		return nil, false, ctx.Err()
	}
	names = map[string][]mbox.Name{}
	unread := map[mbox.Name]mbox.Entry{}
	l.mu.Lock()
	for _, e := range written {
		if id, ok := l.written[e]; ok {
			names[id] = append(names[id], e.Name)
		} else {
			unread[e.Name] = e
		}
	}
	l.mu.Unlock()
	folders, err := c.States(ctx, slices.Collect(maps.Keys(unread)))
	if _, refused := errors.AsType[*imapclient.StatusError](err); refused {
		return nil, false, nil
	} else if err != nil {
		return nil, false, err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, f := range folders {
		l.written[unread[f.Name]], names[f.UniqueID] = f.UniqueID, append(names[f.UniqueID], f.Name)
		delete(unread, f.Name)
	}
	for name := range unread {
		if _, at := x.Map.Place(name); at == server(c) {
			return nil, false, nil
		}
	}
	return names, true, nil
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
