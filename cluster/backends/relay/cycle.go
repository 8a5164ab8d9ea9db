package relay

import (
	"context"
	"maps"
	"slices"
	"sync"

	"murder/internal/csync"
	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
)

// sync_client does not replay renames. It compares names, and renames each of the replica's folders once its new name is free. If
// folders have exchanged their names, none is: it then repeats its lookup twice, and gives up (sync_support.c, do_folders). So the
// relay exchanges the names on the replica, before it forwards a repeated lookup.

const (
	// maxListed is how many names of a lookup are kept.
	maxListed = 50_000
	// maxHops is how far a cycle is followed beyond those names, as into other users' folders.
	maxHops = 20
)

// lookup is a session's latest command, if that has listed mailboxes.
type lookup struct {
	mu        sync.Mutex
	request   csync.Request
	responses csync.Scanner
	listed    []mbox.Name
	last      csync.Request // the latest lookup, also if other commands have followed
}

func isLookup(r csync.Request) bool { return r.Kind == "GET MAILBOXES" || r.Kind == "GET USER" }

// sent takes a command. If that repeats the lookup, it returns what the replica has listed.
func (l *lookup) sent(r csync.Request) (repeated []mbox.Name) {
	if r.Kind == "APPLY RESERVE" { // part of each attempt
		return nil
	}

	l.mu.Lock()
	defer l.mu.Unlock()
	if r == l.request {
		repeated = l.listed
	}
	l.request, l.listed = r, nil
	if isLookup(r) {
		l.last = r
	}
	return repeated
}

func (l *lookup) latest() csync.Request {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.last
}

func (l *lookup) received(data []byte) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !isLookup(l.request) {
		return
	}
	for _, line := range l.responses.Scan(data) {
		if r := line.Request(); r.Kind == "* MAILBOX" && len(l.listed) < maxListed {
			l.listed = append(l.listed, mbox.Name(r.Mailbox))
		}
	}
}

// pendingRename is a folder of the replica that has another name on the backend.
type pendingRename struct {
	copied cyrusadmin.Folder
	to     mbox.Name
}

// cycles returns the groups in which each folder needs the name of the next. The keys are the names on the replica.
func cycles(pending map[mbox.Name]pendingRename) (list [][]cyrusadmin.Folder) {
	visited := map[mbox.Name]bool{}
	for _, name := range slices.Sorted(maps.Keys(pending)) {
		var path []cyrusadmin.Folder
		for ; pending[name].to != "" && !visited[name]; name = pending[name].to {
			visited[name] = true
			path = append(path, pending[name].copied)
		}
		if start := slices.IndexFunc(path, func(f cyrusadmin.Folder) bool { return f.Name == name }); start >= 0 {
			list = append(list, path[start:])
		}
	}
	return list
}

// resolveCycles renames the replica's folders that are in a cycle with one of the names. Cyrus does all other renames.
func (c *session) resolveCycles(names []mbox.Name) {
	err := c.withPair(func(ctx context.Context, backend, replica *cyrusadmin.Client) error {
		pending, err := pendingRenames(ctx, backend, replica, names)
		if err != nil {
			return err
		}

		for _, cycle := range cycles(pending) {
			if !c.lease.valid() {
				return errNoLease
			}
			if err := replica.RotateNames(ctx, cycle); err != nil {
				return err
			}
			c.host.Log.Info("exchanged the names of folders on the replica", "backend", c.backend, "mailbox", cycle[0].Name, "count", len(cycle))
		}
		return nil
	})
	if err != nil {
		c.host.Log.Warn("cannot exchange the names of folders on the replica", "backend", c.backend, "mailbox", names[0], "err", err)
	}
}

// pendingRenames begins with some of the replica's names, and continues with the names that their folders need.
func pendingRenames(ctx context.Context, backend, replica *cyrusadmin.Client, names []mbox.Name) (map[mbox.Name]pendingRename, error) {
	pending := map[mbox.Name]pendingRename{}
	for hop := 0; hop < maxHops && len(names) > 0; hop++ {
		copies, err := replica.States(ctx, names)
		if err != nil {
			return nil, err
		}
		byIdentity := map[string]cyrusadmin.Folder{}
		var ids []string
		for _, f := range copies {
			byIdentity[f.Identity()], ids = f, append(ids, f.UniqueID)
		}
		originals, err := backend.FoldersByID(ctx, ids)
		if err != nil {
			return nil, err
		}

		names = nil
		for _, f := range originals {
			if copied, ok := byIdentity[f.Identity()]; ok && copied.Name != f.Name {
				pending[copied.Name], names = pendingRename{copied, f.Name}, append(names, f.Name)
			}
		}
		names = slices.DeleteFunc(names, func(n mbox.Name) bool { return pending[n].to != "" })
	}
	return pending, nil
}
