package relay

import (
	"context"
	"maps"
	"slices"
	"sync"

	"murder/fsm"
	"murder/internal/csync"
	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
)

// sync_client does not replay renames. It compares names, and renames each of the replica's folders once its new name is free. If
// folders have exchanged their names, none is: it then repeats its lookup twice, and gives up (sync_support.c, do_folders). So the
// relay exchanges the names on the replica, before it forwards a repeated lookup.
//
// Cyrus 3.12 parks a folder under one of its earlier names instead. If two folders share that name, it renames the wrong one, and
// can go round in circles. So the relay also completes the renames after any attempt that has needed a name in use.

const (
	// maxListed is how many names of a lookup are kept.
	maxListed = 50_000
	// maxHops is how far a cycle is followed beyond those names, as into other users' folders.
	maxHops = 20
)

// lookup is a session's latest listing of mailboxes, with the renames that follow from it.
type lookup struct {
	mu        sync.Mutex
	request   csync.Request
	responses csync.Scanner

	names     map[mbox.Name]bool // listed or renamed to; nil once another command has followed
	ids       map[string]string  // by name, as listed since the last RESTART
	renamed   bool
	contested bool // a rename was to one of the names, or has been refused
}

func isLookup(r csync.Request) bool { return r.Kind == "GET MAILBOXES" || r.Kind == "GET USER" }

// sent takes a command. If sync_client may have failed to order its renames, it returns the names concerned.
func (l *lookup) sent(r csync.Request) (suspect []mbox.Name) {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch name := mbox.Name(r.Mailbox); r.Kind {
	case "APPLY RESERVE": // part of each attempt
		return nil
	case "RESTART":
		l.ids = nil
	case "APPLY RENAME":
		l.renamed, l.contested = true, l.contested || l.names[name]
		l.add(name)
		return nil
	}

	if stalled := r == l.request && !l.renamed; stalled || l.contested {
		suspect = slices.Sorted(maps.Keys(l.names))
	}
	l.names, l.renamed, l.contested = nil, false, false
	if isLookup(r) {
		l.request, l.names = r, map[mbox.Name]bool{}
	}
	return suspect
}

func (l *lookup) add(name mbox.Name) {
	if l.names != nil && len(l.names) < maxListed {
		l.names[name] = true
	}
}

func (l *lookup) latest() csync.Request {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.request
}

func (l *lookup) received(data []byte) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.names == nil {
		return
	}
	for _, line := range l.responses.Scan(data) {
		if r := line.Request(); r.Kind == "* MAILBOX" {
			l.add(mbox.Name(r.Mailbox))
			l.addID(r)
		}
		l.contested = l.contested || l.renamed && line.Verb() == "NO"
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

// chains returns the allowed renames that are in no cycle, each after the one that frees its name.
func chains(pending map[mbox.Name]pendingRename, allowed func(pendingRename) bool) (list []pendingRename) {
	waitingFor := map[mbox.Name]pendingRename{}
	for _, r := range pending {
		if allowed(r) {
			waitingFor[r.to] = r
		}
	}

	for _, name := range slices.Sorted(maps.Keys(waitingFor)) {
		if _, taken := pending[name]; taken {
			continue
		}
		for r, ok := waitingFor[name]; ok; r, ok = waitingFor[r.copied.Name] {
			list = append(list, r)
		}
	}
	return list
}

// skipRenamedUsers leaves an inbox to Cyrus, because a user has more than mailboxes. The user's folders stay with the inbox.
func skipRenamedUsers(pending map[mbox.Name]pendingRename) {
	inboxes := map[mbox.Name]bool{}
	for from, r := range pending {
		inboxes[from], inboxes[r.to] = from.IsInbox(), r.to.IsInbox()
	}
	maps.DeleteFunc(pending, func(from mbox.Name, r pendingRename) bool {
		return inboxes[fsm.MoveRoot(from)] || inboxes[fsm.MoveRoot(r.to)]
	})
}

// resolveCycles renames the replica's folders that are in a cycle with one of the sorted names. It does other renames only among
// those names and for one owner, because two users' folders can have one unique ID.
func (c *session) resolveCycles(names []mbox.Name) {
	allowed := func(r pendingRename) bool {
		_, named := slices.BinarySearch(names, r.to)
		shared := isShared(c.admin.Namespace(), string(r.to)) && isShared(c.admin.Namespace(), string(r.copied.Name))
		return named && (shared || fsm.MoveRoot(r.to) == fsm.MoveRoot(r.copied.Name))
	}

	err := c.withPair(func(ctx context.Context, backend, replica *cyrusadmin.Client) error {
		pending, err := pendingRenames(ctx, backend, replica, names)
		if err != nil {
			return err
		}
		skipRenamedUsers(pending)

		for _, cycle := range cycles(pending) {
			if err := replica.RotateNames(ctx, cycle); err != nil {
				return err
			}
			c.host.Log.Info("exchanged the names of folders on the replica", "backend", c.backend, "mailbox", cycle[0].Name, "count", len(cycle))
		}

		for _, r := range chains(pending, allowed) {
			if err := replica.LocalRename(ctx, r.copied, r.to); err != nil {
				return err
			}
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
