package recovery

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"murder/cluster/pairs/pairjob"
	"murder/cluster/pairs/replication"
	"murder/fsm"
	"murder/internal/cyrusadmin"
	"murder/internal/cyrussync"
	"murder/internal/mbox"
)

// checkReadable refuses a user with a folder that is listed but not among folders. Cyrus silently omits a folder that it
// cannot open (sync_support.c, sync_mailbox_byentry), so its mail has not been compared. Nor has that of a shared directory.
func (r *recovery) checkReadable(root mbox.Name, folders []cyrusadmin.Folder) error {
	read := make(map[mbox.Name]bool, len(folders))
	for _, f := range folders {
		read[f.Name] = true
		if r.site.ReturnedIDs.IsShared(f.UniqueID) {
			why := refusal(fmt.Sprintf("%s has the same unique ID and files as another mailbox", f.Name))
			return folderRefusal{why, faultSharedFiles, f.Name}
		}
	}
	for _, name := range r.listed[root] {
		if !read[name] {
			return r.cannotOpen(name)
		}
	}
	return nil
}

func (r *recovery) checkIDs(ctx context.Context) (cyrussync.IDCheck, error) {
	c, err := r.admin.Dial(ctx, r.Backend)
	if err != nil {
		return cyrussync.IDCheck{}, err
	}
	defer c.Close()
	return cyrussync.CheckAllIDs(ctx, c)
}

// discard deletes a user from the old backend. Compared are its folders there, as they were before the recovery.
func (w *worker) discard(ctx context.Context, p *cyrussync.Pair, root mbox.Name, home mbox.Server, compared []cyrusadmin.Folder) error {
	if len(compared) == 0 {
		return nil
	}
	if _, err := w.host.Barrier(ctx); err != nil {
		return err
	}
	if now, err := w.home(root); err != nil {
		return err
	} else if now != home {
		return refusal("it was moved meanwhile; repeat the command")
	}
	if current, err := p.Target.Folder(ctx, root); err != nil {
		return err
	} else if err := w.checkSameMailbox(compared[0], current); err != nil && compared[0].Name == root {
		return err
	}

	if len(rescueFolders(w.host.State(), root)) > 0 { // remove waits only for the folders that it compares
		if err := p.AwaitReplica(ctx, root); err != nil {
			return asRefusal(err)
		}
	}
	return w.remove(ctx, p.Source, p.Target, root, compared)
}

// checkSetAside refuses mailboxes that an earlier failover has set aside, unless the successor has their mail. They are in the
// deleted hierarchy, but no user has deleted them.
func (w *worker) checkSetAside(ctx context.Context, root mbox.Name, folders []cyrusadmin.Folder) error {
	aside := slices.DeleteFunc(slices.Clone(folders), func(f cyrusadmin.Folder) bool { return !cyrussync.IsSetAside(w.admin.Namespace(), f.Name) })
	if len(aside) == 0 {
		return nil
	}
	v := w.host.State()
	successor := lastSuccessor(v, w.Backend)
	if w.isGone(v, successor) {
		why := refusal(fmt.Sprintf("%s was set aside by a failover, and may be the only copy", aside[0].Name))
		return folderRefusal{why, faultUnknownOwner, aside[0].Name}
	}
	p, err := w.pair(ctx, successor)
	if err != nil {
		return err
	}
	found, err := cyrussync.Deletion{Site: w.site, Copy: p.Source, InUse: p.Target, Root: root, Folders: aside, IDs: w.site.ReturnedIDs,
		Had: cyrussync.HadUpTo}.Check(ctx)
	if err = cmp.Or(err, found.Err()); errors.Is(err, cyrussync.ErrUnmatched) {
		return folderRefusal{refusal(err.Error()), faultUnknownOwner, aside[0].Name}
	}
	return asRefusal(err)
}

// remove deletes folders from the old backend that the recovery has dealt with. home is nil for a user who was deleted.
func (r *recovery) remove(ctx context.Context, old, home *cyrusadmin.Client, root mbox.Name, recovered []cyrusadmin.Folder) error {
	return asRefusal(cyrussync.Delete(ctx, cyrussync.Deletion{Site: r.site, Copy: old, InUse: home, Root: root, Folders: recovered, IDs: r.site.ReturnedIDs,
		Had: func(f, _ cyrusadmin.Folder) uint32 { return f.LastUID }}))
}

// asRefusal converts the reasons for which a copy is kept.
func asRefusal(err error) error {
	switch {
	case errors.Is(err, cyrussync.ErrCopyChanged):
		return errReceiving
	case errors.Is(err, cyrussync.ErrKept) && isRefusal(err):
		return refusal(err.Error())
	}
	return err
}

// checkEmpty counts the users whose folders were created on the old backend during the discard.
func (r *recovery) checkEmpty(ctx context.Context) error {
	listed, _, err := pairjob.List(ctx, r.host, r.admin, r.Backend)
	if err != nil {
		return err
	}
	for _, root := range r.roots(listed) {
		r.leave(root, errReceiving)
	}
	return nil
}

// supersedeCounter lets the emptied server become its successor's replica later. It keeps the restore counter from when it had that
// role, and the successor may have had a new disk since. A reset would hide a restore from the successor's present replica.
func (r *recovery) supersedeCounter(ctx context.Context) {
	v := r.host.State()
	successor := v.Pair(r.Backend).Partner
	if v.Pair(successor).State != fsm.PairSingle {
		return
	}
	if err := replication.ResetCounter(ctx, r.host, &r.admin, successor, r.Backend); err != nil {
		r.host.Log.Warn("making the emptied server a replica may need backend replica set --force", "backend", r.Backend, "err", err)
	}
}
