package cyrussync

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
)

// This is the only file that deletes mailboxes on a backend. test/house enforces that.

// The reasons for which Delete keeps a copy. Each of them is also an ErrKept. ErrCopyChanged is one too if Delete returns it.
var (
	ErrKept = errors.New("the copy is kept")
	// ErrSameServer means that two names lead to one server, so that the copy is the mailbox itself.
	ErrSameServer = errors.New("both are the same server")
	// ErrUnmatched means that the server in use may lack mail of the copy.
	ErrUnmatched = errors.New("the server in use may lack mail of the copy")
	// ErrLost means that a folder is missing on the server in use.
	ErrLost = errors.New("the server in use has lost a folder")
	// ErrReplicaBehind means that the replica of the server in use lacks mail of the copy, or does not respond.
	ErrReplicaBehind = errors.New("the replica is behind")
	// ErrReplicating means that replication could repeat a change on the server in use.
	ErrReplicating = errors.New("the backend still replicates")
)

type keptError struct {
	kind error
	text string
}

func (e *keptError) Error() string        { return e.text }
func (e *keptError) Is(target error) bool { return target == ErrKept || target == e.kind }

func keep(kind error, format string, args ...any) error {
	return &keptError{kind, fmt.Sprintf(format, args...)}
}

// Site is what the cluster knows about its backends. Only Probe is required.
type Site struct {
	Dialer Dialer // for the backends that Peers names
	// Guard is called before a mailbox is deleted or renamed on a backend, and an error prevents that. It must fail if the map
	// places the name on that backend.
	Guard func(ctx context.Context, name mbox.Name, at mbox.Server) error
	Peers func(mbox.Server) Peers
	// Lost returns a mailbox below a root that a backend has lost, or "".
	Lost func(root mbox.Name, at mbox.Server) mbox.Name
	// Served returns the mailboxes below a root that the map has on a backend. Lost requires it.
	Served func(root mbox.Name, at mbox.Server) []mbox.Name
	// Dropped reports whether a name has left the map although no user has deleted it. Rescue recovers all mail of such a folder.
	Dropped func(mbox.Name) bool
	// JustDropped is Dropped for the time since the recovery began. Rescue may have taken such a folder for a deleted one.
	JustDropped func(mbox.Name) bool
	// ReturnedIDs is the check of a server that returns after a failover. Mirror requires it. Rescue cannot tell whose mail is in
	// a folder with a shared ID.
	ReturnedIDs IDCheck
	// Flush waits, for a few seconds at most, until a backend's replica has all its changes.
	Flush func(ctx context.Context, backend mbox.Server)
	// FlushDisks returns nil when all that some servers have stored is on stable storage.
	FlushDisks func(context.Context, ...mbox.Server) error
	// IsRestored reports whether a backend has older data than its replica. It is false if one of them does not respond.
	IsRestored func(ctx context.Context, backend mbox.Server) bool
	Probe      *Probe
	// ProbeSince makes the Probe ignore its earlier results.
	ProbeSince time.Time
	// Index saves listings. Leave it nil if something else may just have written the same user behind the map's back.
	Index *Index
	Log   *slog.Logger
}

// Peers describes the replication of one backend.
type Peers struct {
	Replica   mbox.Server
	IsReplica bool
	// Former are the backends in service to which it has replicated, and for which it may still have a log.
	Former []mbox.Server
	// FailedOver is when it was last replaced by its replica, replaced another backend, or was repaired after a restore.
	FailedOver time.Time
}

func (s Site) peers(backend mbox.Server) Peers {
	if s.Peers == nil {
		return Peers{}
	}
	return s.Peers(backend)
}

func (s Site) persist(ctx context.Context, servers ...mbox.Server) error {
	if s.FlushDisks == nil {
		return nil
	}
	return s.FlushDisks(ctx, servers...)
}

// persistInUse flushes the server in use and its replica. Until then, a power cut can lose the files of new messages.
func (d Deletion) persistInUse(ctx context.Context) error {
	if d.InUse == nil || d.byMove {
		return nil
	}
	return d.persist(ctx, server(d.InUse), d.peers(server(d.InUse)).Replica)
}

func (s Site) guard(ctx context.Context, c *cyrusadmin.Client, name mbox.Name) error {
	if s.Guard == nil {
		return nil
	}
	return s.Guard(ctx, name, server(c))
}

// Deletion is a request to delete one backend's copy of a user or of a shared mailbox.
type Deletion struct {
	Site
	// Copy is the backend that has the copy. InUse is the one that the map names, or nil if there is none.
	Copy, InUse *cyrusadmin.Client
	// Root is the inbox or the shared mailbox, as InUse names it.
	Root mbox.Name
	// Folders are deleted, unless they have received mail since they were read.
	Folders []cyrusadmin.Folder
	// IDs must cover the Folders, also with Force.
	IDs IDCheck
	// Had returns the UID up to which the server in use is known to have had the messages of a folder. inUse is its folder with
	// the same unique ID, if any. Such a message, and any that it has as expunged or in a deleted folder, counts as deleted by
	// the user. If Had is nil, the user must still be able to read every message.
	Had func(copied, inUse cyrusadmin.Folder) uint32
	// Force omits the second test of Delete. It is for an operator who has accepted that mail is lost.
	Force   bool
	TempDir string

	leftovers *Leftovers // in place of Folders
	inMove    bool       // CheckApart has passed, and single folders of the move's own copy may go
	byMove    bool       // a move has made the copy, so its likeness to the mailbox in use is no sign of replication
}

// Delete deletes a copy permanently, and then the same mailboxes on the replica of its backend. It does so only if it has just
// established that:
//
//  1. the copy shares its files neither with the mailbox in use nor with another one (Deletion.IDs);
//  2. the server in use, and its replica, have all mail of the copy on disk (compare.go, and wipe.go for the files that a move has left);
//  3. no sync_client, running or started later, can repeat the deletion on the server in use.
//
// Otherwise it fails with an ErrKept, or with the error of Site.Guard.
func Delete(ctx context.Context, d Deletion) error {
	switch {
	case IsProbe(d.Root):
		return d.removeProbe(ctx)
	case len(d.Folders) == 0 && d.leftovers == nil:
		return nil
	}
	if err := d.checkWithoutProbe(ctx); err != nil {
		return err
	}
	if err := d.probe(ctx); err != nil {
		return err
	}
	if d.leftovers != nil {
		return d.wipe(ctx)
	}
	if !d.Force {
		found, err := d.compare(ctx)
		if err := cmp.Or(err, found.Err()); err != nil {
			return err
		}
		if err := d.persistInUse(ctx); err != nil {
			return err
		}
	}
	if err := d.remove(ctx, d.Folders); err != nil {
		return err
	}
	d.removeFromReplica(ctx, d.Folders)
	return nil
}

// Check makes those tests of Delete that change nothing on a backend. The result is that of the second test, which Force omits.
func (d Deletion) Check(ctx context.Context) (Comparison, error) {
	if err := d.checkWithoutProbe(ctx); err != nil {
		return Comparison{}, err
	}
	return d.compare(ctx)
}

// DeleteInUse deletes a mailbox that is no copy, for an operator who has confirmed that. folders are the mailbox and those below
// it, parents first. Of the tests of Delete only the first applies.
func DeleteInUse(ctx context.Context, c *cyrusadmin.Client, folders []cyrusadmin.Folder, ids IDCheck) error {
	if err := ids.permits(server(c), folders); err != nil {
		return err
	}
	if folders[0].Name.IsInbox() {
		folders = folders[:1]
	}
	for _, f := range slices.Backward(folders) { // Cyrus refuses any other mailbox that has children (imapd.c, cmd_delete)
		if err := c.RemoveInUse(ctx, f); err != nil {
			return err
		}
	}
	return nil
}

// DeleteFilesByID deletes the scripts, subscriptions, seen state and databases that Cyrus 3.6 and later keep under the unique ID of
// an inbox, unless a mailbox still has that ID.
func DeleteFilesByID(ctx context.Context, c *cyrusadmin.Client, uniqueID string) error {
	if !c.HasSieveFolders() {
		return nil
	}

	inUse := false
	if err := c.IDs(ctx, func(_ mbox.Extern, id string) { inUse = inUse || id == uniqueID }); err != nil || inUse {
		return err
	}
	return c.RemoveUserFiles(ctx, mbox.Name("user."+ProbePrefix+newUniqueID()), uniqueID, true)
}

// DeleteFilesByName deletes such files under a user's name, and the quota. On a replica it includes the folders that replication
// has left without an inbox, and the files of the former ones. former has their partitions. It fails with an ErrKept if
// any other folder would go too.
func DeleteFilesByName(ctx context.Context, c *cyrusadmin.Client, inbox mbox.Name, isReplica bool, former map[mbox.Name]string) error {
	folders, err := c.Folders(ctx, inbox)
	if err != nil {
		return err
	}
	if presence, err := c.Lookup(ctx, inbox); err != nil || presence == cyrusadmin.Present { // also if it cannot be opened
		return cmp.Or(err, keep(ErrKept, "it still has that inbox"))
	}

	var live []cyrusadmin.Folder
	for _, f := range folders {
		switch deleted := c.Namespace().IsDeleted(f.Name); {
		case deleted && !c.HasSieveFolders():
			return keep(ErrKept, "Cyrus before 3.6 may purge %s with them: wait until cyr_expire has removed that", f.Name)
		case deleted:
		case !isReplica:
			return keep(ErrKept, "Cyrus would delete %s with them: see murderctl doctor", f.Name)
		default:
			live = append(live, f)
		}
	}

	ids, err := CheckIDs(ctx, c, live)
	if err := cmp.Or(err, ids.permits(server(c), live)); err != nil {
		return err
	}

	// Cyrus 3.2 turns a deleted parent into a placeholder. Replicating that replaces the record and leaves the files (sync_support.c,
	// sync_apply_mailbox). An empty folder in their place takes them along.
	existing := byName(live)
	for name, partition := range former {
		if _, exists := existing[name]; exists || partition == "" || name != inbox && !name.Below(inbox) || !isReplica || c.HasSieveFolders() {
			continue
		}
		if err := c.Apply(ctx, cyrusadmin.EmptyFolder(name, newUniqueID(), partition, mbox.WipeACL), nil); err != nil {
			return err
		}
	}
	return c.RemoveUserFiles(ctx, inbox, newUniqueID(), false)
}

// DeleteProbe deletes a mailbox or user for which IsProbe is true, if the backend has it.
func DeleteProbe(ctx context.Context, c *cyrusadmin.Client, name mbox.Name) error {
	if !IsProbe(name) {
		return fmt.Errorf("%s is not a test mailbox", name)
	}
	return Delete(ctx, Deletion{Copy: c, Root: name})
}

// removeProbe deletes in the ordinary way, which replication repeats: a probe should disappear everywhere.
func (d Deletion) removeProbe(ctx context.Context) error {
	f, err := d.Copy.Folder(ctx, d.Root) // waits for its XFER
	switch user, isUser := owner(d.Root); {
	case errors.Is(err, cyrusadmin.ErrNoMailbox):
		return nil
	case err != nil:
	case isUser:
		err = d.Copy.LocalRemoveUser(ctx, user)
	default:
		err = d.Copy.LocalRemove(ctx, f)
	}
	return at(d.Copy, err)
}

func address(c *cyrusadmin.Client) string { return c.Conn().Net.RemoteAddr().String() }

func sameServer(a, b *cyrusadmin.Client) error {
	return keep(ErrSameServer, "%s and %s are the same server, so there is only one mailbox and no copy: "+
		"correct the address with murderctl backend set --host, or see murderctl backend rename", server(a), server(b))
}

func (d Deletion) checkWithoutProbe(ctx context.Context) error {
	if d.InUse != nil && address(d.InUse) == address(d.Copy) {
		return sameServer(d.InUse, d.Copy)
	}
	if err := d.IDs.permits(server(d.Copy), d.Folders); err != nil {
		return err
	}
	if err := cmp.Or(d.checkNotLost(ctx), d.checkDeletedFolders(ctx)); err != nil {
		return err
	}
	isLive := func(f cyrusadmin.Folder) bool { return !d.Copy.Namespace().IsDeleted(f.Name) }
	if _, hasRoot := byName(d.Folders)[d.Root]; hasRoot || d.inMove || !d.Root.IsInbox() || !slices.ContainsFunc(d.Folders, isLive) {
		return nil
	}
	// A folder leaves a tombstone, which counts if its user is replicated as a whole: see RemoveUnreplicated.
	inbox, err := d.Copy.Folder(ctx, d.Root)
	if errors.Is(err, cyrusadmin.ErrNoMailbox) {
		return nil
	} else if err != nil {
		return at(d.Copy, err)
	}
	var inUse []cyrusadmin.Folder
	if d.InUse != nil {
		if inUse, err = d.InUse.States(ctx, []mbox.Name{d.Root}); err != nil {
			return at(d.InUse, err)
		}
	}
	if _, replicated := byUniqueID(inUse)[inbox.UniqueID]; replicated || len(d.peers(server(d.Copy)).Former) > 0 {
		return keep(ErrReplicating, "replication from %s could repeat the deletion of a single folder on the backend in service: "+
			"discard the whole user, %s", server(d.Copy), d.Root)
	}
	return nil
}

// checkDeletedFolders keeps a copy with a deleted folder whose removal a sync_client would repeat on a backend in service.
func (d Deletion) checkDeletedFolders(ctx context.Context) error {
	deleted := slices.DeleteFunc(names(d.Folders), func(name mbox.Name) bool { return !d.Copy.Namespace().IsDeleted(name) })
	if len(deleted) == 0 {
		return nil
	}
	if replays, err := d.Copy.ReplaysPurge(ctx); err != nil || !replays {
		return at(d.Copy, err)
	}
	check := func(c *cyrusadmin.Client) error {
		namesakes, err := c.States(ctx, deleted)
		if err != nil || len(namesakes) == 0 {
			return at(c, err)
		}
		return keep(ErrKept, "set conversations: no on %s, or wait for cyr_expire there, and repeat the command: "+
			"on Cyrus 3.2, a later sync_client would also purge %s on %s", server(d.Copy), namesakes[0].Name, server(c))
	}
	if d.InUse != nil && !d.byMove {
		if err := check(d.InUse); err != nil {
			return err
		}
	}
	for _, former := range d.peers(server(d.Copy)).Former {
		c, err := d.Dialer.Dial(ctx, former)
		if err != nil {
			return fmt.Errorf("cannot check the deleted folders of %s: %w", former, err)
		}
		err = check(c)
		if c.Close(); err != nil {
			return err
		}
	}
	return nil
}

// probe completes the first and the third test. One machine can have two addresses, and a running sync_client can replay the
// first half of RemoveUnreplicated.
func (d Deletion) probe(ctx context.Context) error {
	var partition string
	if d.leftovers != nil {
		partition = d.leftovers.Partitions[0]
	} else {
		partition = d.Folders[0].Partition
	}
	if d.InUse != nil {
		return d.Probe.check(ctx, d.ProbeSince, link{d.Copy, d.InUse, partition})
	}
	var links []link
	for _, former := range d.peers(server(d.Copy)).Former { // any of them may be the server in use
		c, err := d.Dialer.Dial(ctx, former)
		if err != nil {
			return fmt.Errorf("cannot check that %s does not replicate to %s: %w", server(d.Copy), former, err)
		}
		defer c.Close()
		links = append(links, link{d.Copy, c, partition})
	}
	return d.Probe.check(ctx, d.ProbeSince, links...)
}

// remove deletes folders that have passed the tests.
func (d Deletion) remove(ctx context.Context, folders []cyrusadmin.Folder) error {
	for _, f := range folders { // all of them, so that nothing is removed if one is in use
		if err := d.guard(ctx, d.Copy, f.Name); err != nil {
			return err
		}
	}
	current, err := d.Copy.States(ctx, names(folders))
	if err != nil {
		return at(d.Copy, err)
	}
	now := byName(current)
	for _, f := range folders {
		if now[f.Name].UniqueID != f.UniqueID || now[f.Name].LastUID != f.LastUID {
			return keep(ErrCopyChanged, "%s on %s has changed or still receives mail: stop the MTA that delivers there, and repeat the command", f.Name, server(d.Copy))
		}
	}
	return removeUnreplicated(ctx, d.Copy, folders)
}

func removeUnreplicated(ctx context.Context, c *cyrusadmin.Client, folders []cyrusadmin.Folder) error {
	for _, inboxes := range []bool{true, false} { // the inbox must be the first
		for _, f := range folders {
			if f.Name.IsInbox() == inboxes {
				if err := c.RemoveUnreplicated(ctx, f); err != nil {
					return at(c, err)
				}
			}
		}
	}
	return nil
}

// removeFromReplica does for the replica of the copy's backend what remove has kept replication from doing. A mailbox that
// stays there would come back in a failover, and stops replication when its name is used again.
func (d Deletion) removeFromReplica(ctx context.Context, removed []cyrusadmin.Folder) {
	replica := d.peers(server(d.Copy)).Replica
	if replica == "" || len(removed) == 0 {
		return
	}
	if err := d.removeOlder(ctx, replica, removed); err != nil && d.Log != nil {
		d.Log.Warn("a deleted copy may remain on a replica; check with murderctl mailbox delete-copy", "mailbox", d.Root, "backend", replica, "err", err)
	}
}

// removeOlder deletes the replica's states of the removed folders. They have no message that those did not have.
func (d Deletion) removeOlder(ctx context.Context, replica mbox.Server, removed []cyrusadmin.Folder) error {
	c, err := d.Dialer.Dial(ctx, replica)
	if err != nil {
		return err
	}
	defer c.Close()
	if d.InUse != nil && address(d.InUse) == address(c) {
		return sameServer(d.InUse, c)
	}
	if d.Flush != nil { // or a sync_client that has just read the folders would create them again
		d.Flush(ctx, server(d.Copy))
	}
	if d.InUse != nil { // if it has failed during that wait, this may be the last copy
		if _, err := d.InUse.States(ctx, []mbox.Name{d.Root}); err != nil {
			return at(d.InUse, err)
		}
	}

	candidates := []mbox.Name{d.Root}
	for _, f := range removed {
		candidates = append(candidates, f.Name, c.HiddenName(f.Name))
	}
	folders, err := c.States(ctx, slices.Compact(slices.Sorted(slices.Values(candidates))))
	if err != nil {
		return err
	}
	originals := byUniqueID(removed)
	folders = slices.DeleteFunc(folders, func(f cyrusadmin.Folder) bool {
		original, ok := originals[f.UniqueID]
		return !ok || f.LastUID > original.LastUID
	})
	for _, f := range folders {
		if err := cmp.Or(d.guard(ctx, d.Copy, f.Name), d.guard(ctx, c, f.Name)); err != nil {
			return err
		}
	}
	return removeUnreplicated(ctx, c, folders)
}

func names(folders []cyrusadmin.Folder) []mbox.Name {
	list := make([]mbox.Name, len(folders))
	for i, f := range folders {
		list[i] = f.Name
	}
	return list
}
