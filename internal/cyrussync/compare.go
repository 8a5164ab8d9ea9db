package cyrussync

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
)

const (
	// replicaPatience is how long a replica may take to catch up. A healthy one is about a second behind.
	replicaPatience = 10 * time.Second
	// maxSought limits the messages that are looked for in other folders. Any more count as unmatched.
	maxSought = 1 << 20
	maxDoubts = 3 // in one message
)

// Comparison says whether the server in use and its replica have the mail of a copy.
type Comparison struct {
	// Unmatched is how many messages the server in use lacks.
	Unmatched int
	// Doubts say why mail could be lost. Without any, none can.
	Doubts []string

	onlyReplica bool
}

// Err returns an ErrUnmatched or an ErrReplicaBehind if there are doubts.
func (c Comparison) Err() error {
	if len(c.Doubts) == 0 {
		return nil
	}
	kind := ErrUnmatched
	if c.onlyReplica {
		kind = ErrReplicaBehind
	}
	return keep(kind, "%s", strings.Join(c.Doubts[:min(len(c.Doubts), maxDoubts)], "; "))
}

// compare is the second test of Delete.
func (d Deletion) compare(ctx context.Context) (c Comparison, err error) {
	consulted, counts, err := d.search(ctx)
	if err != nil {
		return c, err
	}
	for _, f := range d.Folders {
		if n := counts[f.Name]; n.unmatched > 0 {
			c.Unmatched += n.unmatched
			c.Doubts = append(c.Doubts, fmt.Sprintf("%d of the %d messages in %s were found only at %s", n.unmatched, n.messages, f.Name, server(d.Copy)))
		}
	}
	if d.mayHoldOldFiles() {
		c.Doubts = append(c.Doubts, fmt.Sprintf("the empty folders at %s are from an interrupted cleanup, and deleting them deletes the old files of a move", server(d.Copy)))
	}
	if c.Doubts != nil || len(consulted) == 0 || d.peers(server(d.InUse)).Replica == server(d.Copy) {
		return c, nil
	}
	if err = d.awaitReplica(ctx, d.InUse, consulted); errors.Is(err, ErrReplicaBehind) {
		return Comparison{Doubts: []string{err.Error()}, onlyReplica: true}, nil
	}
	return c, err
}

// mayHoldOldFiles reports whether the folders may have the last copy of a moved user's files. A replica gets those of Wipe by
// replication, without files. It has files only if it was the source itself, so it counts only if the server in use has lost mail.
func (d Deletion) mayHoldOldFiles() bool {
	intact := d.InUse != nil && d.peers(server(d.InUse)).FailedOver.IsZero()
	return slices.ContainsFunc(d.Folders, ofWipe) && (!intact || !d.peers(server(d.Copy)).IsReplica)
}

// awaitReplica fails with ErrReplicaBehind unless a backend has no replica, or that soon has the folders up to their last UIDs.
func (s Site) awaitReplica(ctx context.Context, backend *cyrusadmin.Client, folders []cyrusadmin.Folder) error {
	name := s.peers(server(backend)).Replica
	if name == "" {
		return nil
	}
	unreadable := func(err error) error {
		if ctx.Err() != nil {
			return ctx.Err()
		}
		return keep(ErrReplicaBehind, "%s, the replica of %s, cannot be read: %v", name, server(backend), err)
	}
	replica, err := s.Dialer.Dial(ctx, name)
	if err != nil {
		return unreadable(err)
	}
	defer replica.Close()
	for begun := time.Now(); ; {
		there, err := replica.States(ctx, names(folders))
		switch what := firstBehind(folders, there); {
		case err != nil:
			return unreadable(err)
		case what == "":
			return nil
		case time.Since(begun) >= replicaPatience:
			return keep(ErrReplicaBehind, "%s, the replica of %s, still lacks %s", name, server(backend), what)
		}
		select {
		case <-time.After(100*time.Millisecond + time.Since(begun)/4):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// AwaitReplica fails with ErrReplicaBehind unless the target's replica, if it has one, soon has all mail that the target has
// of the root now.
func (p *Pair) AwaitReplica(ctx context.Context, root mbox.Name) error {
	if p.peers(server(p.Target)).Replica == "" {
		return nil
	}
	folders, err := p.Target.Folders(ctx, root)
	if err != nil {
		return at(p.Target, err)
	}
	return p.awaitReplica(ctx, p.Target, folders)
}

// AwaitRenamed is AwaitReplica for folders of the source that the target has under other names. It also fails with ErrLost.
func (p *Pair) AwaitRenamed(ctx context.Context, folders []cyrusadmin.Folder) error {
	now, err := p.Target.FoldersByID(ctx, slices.Collect(maps.Keys(byUniqueID(folders))))
	if err != nil {
		return at(p.Target, err)
	}
	if inbox := byUniqueID(now)[folders[0].UniqueID]; inbox.Name.IsInbox() {
		if err := (Deletion{Site: p.Site, InUse: p.Target, Root: inbox.Name, Folders: folders, Had: hadAll}).checkNotLost(ctx); err != nil {
			return err
		}
		return p.AwaitReplica(ctx, inbox.Name) // a rescue may have added folders
	}
	return p.awaitReplica(ctx, p.Target, now)
}

// checkReplicaNamesake fails with ErrReplicaBehind if the target's replica still has an earlier mailbox with the root's name. It
// would refuse the new one, and that stops all of the target's replication (Cyrus: sync_support.c, sync_apply_mailbox).
func (p *Pair) checkReplicaNamesake(ctx context.Context, root cyrusadmin.Folder) error {
	name := p.peers(server(p.Target)).Replica
	if name == "" {
		return nil
	}
	replica, err := p.Site.Dialer.Dial(ctx, name)
	if err != nil { // the copy may begin, and AwaitReplica reports the outage
		return ctx.Err()
	}
	defer replica.Close()
	there, err := replica.States(ctx, []mbox.Name{root.Name})
	if err == nil && len(there) > 0 && there[0].UniqueID != root.UniqueID && there[0].LastUID > 0 { // Cyrus replaces an unused one
		return keep(ErrReplicaBehind, "%s, the replica of %s, still has an earlier %s; if replication does not remove it, abort the move and follow murderctl doctor",
			name, server(p.Target), root.Name)
	}
	return ctx.Err()
}

// FirstUnreadable returns one of the names that a backend lists but cannot open, or "". Cyrus omits its state without an error
// (sync_support.c, sync_mailbox_byentry), as it does for a folder that was deleted.
func FirstUnreadable(ctx context.Context, c *cyrusadmin.Client, names []mbox.Name) (mbox.Name, error) {
	folders, err := c.States(ctx, names)
	if err != nil || len(folders) == len(names) {
		return "", err
	}
	naming, err := c.Naming(ctx)
	if err != nil {
		return "", err
	}
	opened := byName(folders)
	for _, name := range names {
		if opened[name].Name != "" {
			continue
		}
		answers, err := c.ACLs(ctx, []mbox.Extern{naming.External(name)})
		if err != nil {
			return "", err
		}
		if answers[0].Presence == cyrusadmin.Present {
			return name, nil
		}
	}
	return "", nil
}

// firstBehind describes the first of the wanted folders that is missing among the others, or has fewer UIDs there.
func firstBehind(wanted, folders []cyrusadmin.Folder) string {
	have := byUniqueID(folders)
	for _, want := range wanted {
		switch f, ok := have[want.UniqueID]; {
		case isScripts(want): // a replica before Cyrus 3.6 has them as files
		case !ok:
			return string(want.Name)
		case f.LastUID < want.LastUID:
			return fmt.Sprintf("the messages with UIDs %d to %d in %s", f.LastUID+1, want.LastUID, want.Name)
		}
	}
	return ""
}

type tally struct{ messages, unmatched int }

// search looks for the copy's messages on the server in use: first under their UIDs in the folder with the same unique ID, and
// then by content in all folders of the root. It returns that server's folders in which they are.
func (d Deletion) search(ctx context.Context) (consulted []cyrusadmin.Folder, counts map[mbox.Name]tally, err error) {
	var folders []cyrusadmin.Folder
	var byID map[string]cyrusadmin.Folder
	other, listed := d.InUse, d.InUse == nil
	list := func() (err error) { // only if necessary, because it reads all mailboxes of the backend
		if !listed {
			folders, err = other.Folders(ctx, d.Root)
			byID, listed = byUniqueID(folders), true
		}
		return err
	}
	if other != nil {
		folders, err = other.States(ctx, names(d.Folders))
	}
	byID = byUniqueID(folders)
	if err == nil && slices.ContainsFunc(d.Folders, func(f cyrusadmin.Folder) bool { return f.LastUID > 0 && byID[f.UniqueID].Name == "" }) {
		err = list()
	}
	if err != nil {
		return nil, nil, at(other, err)
	}
	ns, spooler := d.Copy.Namespace(), Pair{TempDir: d.TempDir}
	sought, counts := map[string][]mbox.Name{}, map[mbox.Name]tally{} // sought has the folders of each GUID
	for _, f := range d.Folders {
		there := byID[f.UniqueID]
		if d.Had == nil && ns.IsDeleted(there.Name) && !ns.IsDeleted(f.Name) {
			there = cyrusadmin.Folder{}
		}
		if f.LastUID == 0 {
			continue
		}
		var upTo uint32
		if d.Had != nil {
			upTo = d.Had(f, there)
		}
		if there.Name != "" {
			consulted = append(consulted, there)
		}
		if there.Name == "" && upTo >= f.LastUID || f.CRC != 0 && f.CRC == there.CRC && f.LastUID <= there.LastUID {
			continue
		}
		var n tally
		err := spooler.zip(ctx, d.Copy, f.Name, other, there.Name, func(r, same cyrusadmin.Record) {
			if r.UID == 0 || r.Expunged() {
				return
			}
			if n.messages++; same.GUID == r.GUID && (d.Had != nil || !same.Expunged()) || same.UID == 0 && r.UID <= upTo {
				return
			}
			if n.unmatched++; len(sought) < maxSought {
				sought[r.GUID] = append(sought[r.GUID], f.Name)
			}
		})
		if counts[f.Name] = n; err != nil {
			return nil, nil, err
		}
	}
	if len(sought) == 0 {
		return consulted, counts, nil
	}
	if err := list(); err != nil {
		return nil, nil, at(other, err)
	}
	for _, f := range folders {
		if len(sought) == 0 || f.LastUID == 0 || d.Had == nil && ns.IsDeleted(f.Name) {
			continue
		}
		before := len(sought)
		err := spooler.zip(ctx, other, f.Name, nil, "", func(r, _ cyrusadmin.Record) {
			if d.Had == nil && r.Expunged() {
				return
			}
			for _, name := range sought[r.GUID] {
				counts[name] = tally{counts[name].messages, counts[name].unmatched - 1}
			}
			delete(sought, r.GUID)
		})
		if err != nil {
			return nil, nil, err
		}
		if len(sought) < before {
			consulted = append(consulted, f)
		}
	}
	return consulted, counts, nil
}

// zip calls each for every UID of two mailboxes, as merge does. The second is read last, and its name may be empty.
func (p *Pair) zip(ctx context.Context, a *cyrusadmin.Client, first mbox.Name, b *cyrusadmin.Client, second mbox.Name, each func(a, b cyrusadmin.Record)) error {
	var lists [2]*cyrusadmin.FolderReader
	for i, name := range []mbox.Name{first, second} {
		if name == "" {
			continue
		}
		c := []*cyrusadmin.Client{a, b}[i]
		list, err := p.dump(ctx, c, name)
		if err != nil {
			return err
		}
		defer list.Close()
		if lists[i], err = cyrusadmin.NewFolderReader(list.Reader()); err != nil {
			return at(c, err)
		}
	}
	return merge(lists[0], lists[1], func(a, b cyrusadmin.Record) error { each(a, b); return nil })
}
