package provision

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"
	"strings"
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
	client  *cyrusadmin.Client
	err     error               // ends the work on it
	folders []cyrusadmin.Folder // under the person's names, whichever user owns them

	partition string // any that it has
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
				e.holders = append(e.holders, &holder{server: server})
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
		if h.folders = append(h.folders, folders...); len(folders) > 0 {
			h.partition = folders[0].Partition
		}
	}
	return nil
}

func (e *erasure) names() []mbox.Name { return slices.Sorted(maps.Keys(e.Held)) }

// inboxes returns the inboxes with an identity, deleted or not, on all servers.
func (e *erasure) inboxes(ctx context.Context, identity string) map[*holder][]cyrusadmin.Folder {
	var mu sync.Mutex
	found := map[*holder][]cyrusadmin.Folder{}
	uniqueID, _, _ := strings.CutLast(identity, "/")
	e.visit(func(h *holder) error {
		folders, err := h.client.FoldersByID(ctx, []string{uniqueID})
		mu.Lock()
		defer mu.Unlock()
		found[h] = slices.DeleteFunc(folders, func(f cyrusadmin.Folder) bool { return f.Identity() != identity })
		return err
	})
	return found
}

// tenures returns a function that caches the tenure of each name.
func (e *erasure) tenures() func(mbox.Name) (from, until time.Time) {
	others := map[mbox.Name][]time.Time{}
	for _, h := range e.holders {
		for _, f := range h.folders {
			if c, _ := names.AsCopy(e.d.ns, f.Name); c.Original.IsInbox() && f.Identity() != e.Identity && !e.d.isProtected(f) {
				others[c.Original] = append(others[c.Original], c.At)
			}
		}
	}

	periods := map[mbox.Name][2]time.Time{}
	for name := range e.Held {
		from, until := e.d.tenure(e.person, name, others[name])
		periods[name] = [2]time.Time{from, until}
	}
	return func(name mbox.Name) (from, until time.Time) {
		period := periods[fsm.MoveRoot(name)]
		return period[0], period[1]
	}
}

// sort divides a server's folders into the person's deleted ones, the person's others, and the deleted ones that stay.
func (e *erasure) sort(h *holder) (deleted, live, kept []cyrusadmin.Folder) {
	tenure, ownInbox := e.tenures(), map[mbox.Name]bool{}
	for _, f := range h.folders { // each inbox precedes its folders
		ownInbox[f.Name] = f.Identity() == e.Identity
		c, isDeleted := names.AsCopy(e.d.ns, f.Name)
		from, until := tenure(f.Name)
		switch {
		case !isDeleted && ownInbox[fsm.MoveRoot(f.Name)]:
			live = append(live, f)
		case !isDeleted:
		case e.owns(f, c, from, until) && !e.d.isProtected(f):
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
			_, _ = replication.Sync(ctx, e.host, &e.admin, e.d.Active(h.server), h.server, replicaLimit) // check reports what stays
		}
	}
	for _, h := range e.holders {
		if h.err == nil {
			h.err = e.purgeOn(ctx, h)
		}
	}

	for _, standby := range []bool{true, false} { // a backend's empty user can reach its replica
		e.visit(func(h *holder) error {
			if e.d.Standby(h.server) != standby || !h.client.HasSieveFolders() {
				return nil
			}
			return cmp.Or(e.reindexScripts(ctx, h), e.removeUserFiles(ctx, h))
		})
	}
}

// reindexScripts repairs what the purge does to other users of the names. A name still leads to the files of a renamed one.
func (e *erasure) reindexScripts(ctx context.Context, h *holder) (err error) {
	history := lineage.Read(e.d.View, 0)
	for name := range e.Held {
		renamed, _ := history.Departures(e.d.View, name)
		for _, inbox := range append(renamed, name) {
			if record, _ := e.host.State().Get(inbox); inbox.IsInbox() && record.Location.Server() == e.d.Active(h.server) {
				err = cmp.Or(err, h.client.ReindexScripts(ctx, inbox+".#sieve"))
			}
		}
	}
	return err
}

// removeUserFiles reaches the scripts, subscriptions, seen state and databases that a replica keeps: from Cyrus 3.6 on they are
// named after the inbox's unique ID, and stay if that was deleted first (sync_support.c, sync_apply_unuser). So an empty user is
// created with that ID, and deleted.
func (e *erasure) removeUserFiles(ctx context.Context, h *holder) error {
	uniqueID, _, _ := strings.CutLast(e.Identity, "/")
	probe := mbox.Name(fmt.Sprintf("user.%s%.6x", cyrussync.ProbePrefix, sha256.Sum256([]byte(uniqueID+string(h.server)))))
	if err := cyrussync.DeleteProbe(ctx, h.client, probe); err != nil { // of an interrupted attempt
		return err
	}
	inUse := false
	if err := h.client.IDs(ctx, func(_ mbox.Extern, id string) { inUse = inUse || id == uniqueID }); err != nil || inUse {
		return err
	}

	e.d.AscendAtWithoutACL(string(e.d.Active(h.server))+"!", func(record mbox.Entry) bool {
		h.partition = cmp.Or(h.partition, record.Location.Partition())
		return false
	})
	err := h.client.Apply(ctx, cyrusadmin.EmptyFolder(probe, uniqueID, cmp.Or(h.partition, "default"), mbox.WipeACL), nil)
	if guessed := h.partition == ""; err != nil && (!guessed || !cyrussync.IsRefusal(err)) { // an empty backend shows no partition
		return fmt.Errorf("removing the user's files: %w", err)
	}
	return cyrussync.DeleteProbe(ctx, h.client, probe)
}

func (e *erasure) purgeOn(ctx context.Context, h *holder) error {
	if err := h.list(ctx, e.names()...); err != nil {
		return err
	}
	deleted, _, _ := e.sort(h)

	site := replication.Site(e.host, e.admin)
	site.Guard = func(_ context.Context, name mbox.Name, at mbox.Server) error {
		v := e.host.State()
		_, switching := v.SwitchoverOf(v.Active(at))
		if _, moving := v.MoveOf(name); moving || switching || !e.d.ns.IsDeleted(name) {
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
