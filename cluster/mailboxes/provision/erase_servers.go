package provision

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"murder/cluster/admin"
	"murder/cluster/admin/names"
	"murder/cluster/consensus/lineage"
	"murder/cluster/pairs/replication"
	"murder/fsm"
	"murder/internal/cyrusadmin"
	"murder/internal/cyrussync"
	"murder/internal/mbox"
)

// replicaLimit is how long an erasure waits for a replica to repeat the deletion.
const replicaLimit = 30 * time.Second

// holder is a server that may have folders of the person.
type holder struct {
	server  mbox.Server
	former  map[mbox.Name]string // the partitions of the person's folders in the plan, by their names before any deletion
	client  *cyrusadmin.Client
	err     error               // ends the work on it
	folders []cyrusadmin.Folder // under the person's names, whichever user owns them

	caughtUp bool // it is a replica, and replication has nothing more to delete
}

// visit runs a task on all servers that have not failed.
func (e *erasure) visit(task func(*holder) error) {
	var all sync.WaitGroup
	for _, h := range e.holders {
		if h.err == nil {
			all.Go(func() { h.err = task(h) })
		}
	}
	all.Wait()
}

// connect logs in to every server that is not fenced, because a rename leaves deleted folders behind, and a move does not
// take those along. Replicas come last.
func (e *erasure) connect(ctx context.Context) {
	for _, standby := range []bool{false, true} {
		for _, server := range e.admin.Named() {
			if !e.d.Fenced(server) && e.d.Standby(server) == standby {
				e.holders = append(e.holders, &holder{server: server, former: map[mbox.Name]string{}})
			}
		}
	}
	e.visit(func(h *holder) (err error) {
		h.client, err = e.admin.Dial(ctx, h.server)
		return err
	})
}

func (e *erasure) close() {
	for _, h := range e.holders {
		if h.client != nil {
			h.client.Close()
		}
	}
}

func (h *holder) list(ctx context.Context, inboxes ...mbox.Name) error {
	h.folders = nil
	for _, inbox := range inboxes {
		folders, err := h.client.Folders(ctx, inbox)
		if err != nil {
			return err
		}
		h.folders = append(h.folders, folders...)
	}
	return nil
}

func (e *erasure) names() []mbox.Name { return slices.Sorted(maps.Keys(e.Held)) }

// tenures returns when the person had each name.
func (e *erasure) tenures() map[mbox.Name]period {
	others := map[mbox.Name][]time.Time{}
	for _, h := range e.holders {
		for _, f := range h.folders {
			if c, _ := names.AsCopy(e.d.ns, f.Name); c.Original.IsInbox() && f.Identity() != e.Identity && !e.d.isProtected(f) {
				others[c.Original] = append(others[c.Original], c.At)
			}
		}
	}

	periods := map[mbox.Name]period{}
	for name := range e.Held {
		periods[name] = e.d.tenure(e.Held[name], name, others[name])
	}
	return periods
}

// sort divides a server's folders into the person's deleted ones, the person's others, and the deleted ones that stay.
func (e *erasure) sort(h *holder) (deleted, live, kept []cyrusadmin.Folder) {
	tenures, ownInbox := e.tenures(), map[mbox.Name]bool{}
	for _, f := range h.folders { // each inbox precedes its folders
		ownInbox[f.Name] = f.Identity() == e.Identity
		c, isDeleted := names.AsCopy(e.d.ns, f.Name)
		switch {
		case !isDeleted && ownInbox[fsm.MoveRoot(f.Name)]:
			live = append(live, f)
		case !isDeleted:
		case e.owns(f, c, tenures[fsm.MoveRoot(f.Name)]) && !e.d.isProtected(f):
			deleted = append(deleted, f)
		default:
			kept = append(kept, f)
		}
	}
	return deleted, live, kept
}

// purge destroys the person's deleted folders and other files. Replication repeats the deletion of a user, but no purge (Cyrus:
// sync_support.c, do_unmailbox).
func (e *erasure) purge(ctx context.Context) {
	for _, h := range e.holders {
		if deleted, live, _ := e.sort(h); h.err == nil && len(deleted)+len(live) > 0 && e.d.Standby(h.server) {
			_, err := replication.Sync(ctx, e.host, &e.admin, e.d.Active(h.server), h.server, replicaLimit)
			h.caughtUp = err == nil // otherwise check reports what stays
		}
	}
	for _, h := range e.holders {
		if h.err == nil {
			h.err = e.purgeOn(ctx, h)
		}
	}
	e.visit(func(h *holder) error {
		return cmp.Or(e.reindexScripts(ctx, h), cyrussync.DeleteFilesByID(ctx, h.client, e.uniqueID()))
	})
}

// reindexScripts repairs what the purge does to other users of the names. A name still leads to the files of a renamed one.
func (e *erasure) reindexScripts(ctx context.Context, h *holder) (err error) {
	history := lineage.Read(e.d.View, 0)
	for name := range e.Held {
		renamed, _ := history.Departures(e.d.View, name)
		for _, inbox := range append(renamed, name) {
			if record, _ := e.host.State().Get(inbox); inbox.IsInbox() && h.client.HasSieveFolders() && record.Location.Server() == e.d.Active(h.server) {
				err = cmp.Or(err, h.client.ReindexScripts(ctx, inbox+".#sieve"))
			}
		}
	}
	return err
}

// clearName removes the files under one of the person's names, unless they can be its present user's. A replica keeps them when a
// user is deleted: Cyrus 3.2 does not log that (user.c, user_deletedata), and for later ones see cyrusadmin.Client.RemoveUserFiles.
// No command shows all of them, but a backend deletes its own, so there it acts only on evidence.
func (e *erasure) clearName(ctx context.Context, h *holder, inbox mbox.Name) error {
	v, taken, takenHere := e.host.State(), false, false
	mbox.Subtree(v, inbox, func(record mbox.Entry) bool {
		taken, takenHere = true, record.Location.Server() == v.Active(h.server)
		return !takenHere
	})
	if _, moving := v.MoveOf(inbox); moving || takenHere {
		return nil
	}

	found, hasSeen, err := h.hasFiles(ctx, inbox)
	if err != nil || taken && hasSeen || !found && !v.Standby(h.server) {
		return err
	}
	for _, partition := range h.inboxPartitions(v, inbox) {
		h.former[inbox] = partition
		if err := cyrussync.DeleteFilesByName(ctx, h.client, inbox, v.Standby(h.server), h.former); err != nil {
			return err
		}
	}

	if found, _, err = h.hasFiles(ctx, inbox); found { // Cyrus ignores a file that it cannot remove
		return errors.New("Cyrus has not removed them: check the permissions of sievedir and configdirectory")
	}
	return err
}

// inboxPartitions returns where a replica before Cyrus 3.6 may have kept the files of an inbox, and at least "".
func (h *holder) inboxPartitions(v *fsm.View, inbox mbox.Name) (partitions []string) {
	if known := h.former[inbox]; known != "" || h.client.HasSieveFolders() || !v.Standby(h.server) {
		return []string{known}
	}

	for location := range v.Survey(func(mbox.Entry) {}) {
		if server, partition := location.Split(); server == v.Active(h.server) && partition != "" {
			partitions = append(partitions, partition)
		}
	}
	if len(partitions) == 0 {
		return []string{""}
	}
	return partitions
}

func (h *holder) hasFiles(ctx context.Context, inbox mbox.Name) (found, hasSeen bool, _ error) {
	meta, err := h.client.MetaOutsideFolders(ctx, inbox)
	if err != nil {
		return false, false, err
	}
	quota, err := h.client.QuotaLimits(ctx, inbox)
	return meta.HasSeen || len(meta.Scripts)+len(meta.Subscriptions) > 0 || quota.Root != "", meta.HasSeen, err
}

func (e *erasure) purgeOn(ctx context.Context, h *holder) error {
	if err := h.list(ctx, e.names()...); err != nil {
		return err
	}
	deleted, live, _ := e.sort(h)
	inUse := func(f cyrusadmin.Folder) bool {
		_, mapped := e.host.State().Get(f.Name)
		return mapped
	}
	if h.caughtUp && !slices.ContainsFunc(live, inUse) { // Cyrus 3.2 cannot replicate a user's deletion after the purge
		deleted = append(live, deleted...)
	}

	site := replication.Site(e.host, e.admin)
	site.Guard = func(_ context.Context, name mbox.Name, at mbox.Server) error {
		v := e.host.State()
		_, switching := v.SwitchoverOf(v.Active(at))
		_, mapped := v.Get(name)
		unused := e.d.ns.IsDeleted(name) || v.Standby(at) && !v.Fenced(v.Active(at)) && !mapped
		if _, moving := v.MoveOf(name); moving || switching || !unused {
			return fmt.Errorf("%s is in use, or in a move or switchover", name)
		}
		return nil
	}
	if len(deleted) > 0 {
		ids, err := cyrussync.CheckIDs(ctx, h.client, deleted)
		if err == nil {
			err = cyrussync.Delete(ctx, cyrussync.Deletion{Site: site, Copy: h.client, Root: e.inbox, Folders: deleted, IDs: ids, Force: true})
		}
		if err != nil {
			return err
		}
	}

	if _, err := e.host.Barrier(ctx); err != nil {
		return err
	}
	return e.correctMap(ctx, h.client, e.deletedRecords(h.server))
}

// deletedRecords returns the map's deleted folders under the person's names, also those that an interrupted purge has left.
func (e *erasure) deletedRecords(server mbox.Server) (entries []mbox.Entry) {
	for name := range e.Held {
		for _, c := range names.Deleted(e.host.State(), e.d.ns, name) {
			if c.Location.Server() == server {
				entries = append(entries, c.Entry)
			}
		}
	}
	return entries
}

// check adds to the report what a server still has after the purge.
func (e *erasure) check(h *holder) {
	if h.err != nil {
		e.pend("%s may still have mail: %.300s", h.server, h.err)
		return
	}

	deleted, live, kept := e.sort(h)
	if len(live) > 0 {
		e.pend("%s still has a copy of %s. If replication does not remove it: %s --at %[1]s --force", h.server, live[0].Name,
			admin.Suggest("mailbox delete-copy", string(live[0].Name)))
	}
	if len(deleted) > 0 {
		e.pend("%s still has %s", h.server, some(folderNames(deleted)))
	}
	if slices.ContainsFunc(kept, func(f cyrusadmin.Folder) bool { return f.Identity() == e.Identity }) {
		e.pend("%s has a protected copy of the inbox: see %s", h.server, eraseHelp)
	}

	listed := folderNames(h.folders)
	for _, record := range e.deletedRecords(h.server) {
		if !slices.Contains(listed, record.Name) {
			e.pend("%s cannot open %s: see murderctl doctor", h.server, record.Name)
		}
	}
}

func folderNames(folders []cyrusadmin.Folder) (list []mbox.Name) {
	for _, f := range folders {
		list = append(list, f.Name)
	}
	return list
}
