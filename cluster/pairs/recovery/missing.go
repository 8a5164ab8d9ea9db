package recovery

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"murder/cluster/admin/names"
	"murder/cluster/consensus/lineage"
	"murder/cluster/pairs/pairjob"
	"murder/fsm"
	"murder/internal/cyrusadmin"
	"murder/internal/cyrussync"
	"murder/internal/mbox"
)

// sampleSize is how many names are asked for to verify an empty listing.
const sampleSize = 500

// survey precedes the recovery of users. It makes sure that the old backend's listing can be trusted and that the backend does not
// replicate, and finds what the failover has set aside.
func (r *recovery) survey(ctx context.Context) (err error) {
	r.site.ReturnedIDs, err = r.checkIDs(ctx)
	if err != nil {
		return err
	}
	v := r.host.State()
	successor := lastSuccessor(v, r.Backend)
	r.failover, r.setAside = pairjob.FailoverOf(v, r.Backend), map[string]cyrusadmin.Folder{}
	r.absent = func(mbox.Name, mbox.Server) bool { return false }
	past := sinceFailover(v, r.Backend)
	r.site.Dropped = func(name mbox.Name) bool { return past.isDropped(r.host.State(), name, past.Since) }
	r.site.JustDropped = func(name mbox.Name) bool { return past.isDropped(r.host.State(), name, v.Index()) }
	if r.isGone(v, successor) {
		return nil
	}
	w := r.newWorker()
	defer w.disconnect()
	p, err := w.pair(ctx, successor)
	if err != nil {
		return err
	}
	var sample []mbox.Name
	for _, names := range r.listed {
		if sample = append(sample, names[0]); len(sample) == sampleSize {
			break
		}
	}
	if len(r.listed) == 0 {
		for _, e := range append(pairjob.RecordsAt(v, r.Backend), pairjob.RecordsAt(v, successor)...) {
			if sample = append(sample, e.Name); len(sample) == sampleSize {
				break
			}
		}
	}
	switch folders, err := p.Source.States(ctx, sample); {
	case err != nil:
		return err
	case len(folders) > 0 && len(r.listed) == 0:
		return fmt.Errorf("%s lists no mailboxes, but has %s: check its imapd.conf with murderctl backend check", r.Backend, folders[0].Name)
	case len(folders) == 0 && len(r.listed) > 0: // a rejoin would write new users below the mount point
		return fmt.Errorf("%s %w: %w", r.Backend, errNoSpool, r.cannotOpen(slices.Min(sample)))
	case len(folders) > 0:
		if err := r.checkSample(ctx, p, sample, folders); err != nil {
			return err
		}
		if err := p.CheckOneWay(ctx, folders[0].Partition); err != nil {
			return err
		}
	}
	for _, name := range r.probes {
		if err := cyrussync.DeleteProbe(ctx, p.Source, name); err != nil {
			return err
		}
	}
	if len(r.missing) == 0 {
		return nil
	}
	names, _, err := pairjob.List(ctx, r.host, r.admin, successor)
	if err != nil {
		return err
	}
	_, roots := nameSets(names)
	r.absent = func(root mbox.Name, at mbox.Server) bool { return at == successor && !roots[root] }
	// A restored backend can have, under any name, what the replica has as deleted. But a user's folder may have that user's mail.
	history, ns := lineage.Read(v, 0), r.admin.Namespace()
	names = slices.DeleteFunc(names, func(name mbox.Name) bool {
		return !cyrussync.IsSetAside(ns, name) && !isOwnerless(v, history, ns, name)
	})
	folders, err := p.Target.States(ctx, names)
	for _, f := range folders {
		r.setAside[f.UniqueID] = f
	}
	return err
}

// isOwnerless reports whether a mailbox is a deleted one, and no present user's.
func isOwnerless(v *fsm.View, h lineage.History, ns mbox.Namespace, name mbox.Name) bool {
	deleted, ok := names.AsCopy(ns, name)
	root, exists := v.Get(fsm.MoveRoot(name))
	owner := h.Current[root.Name]
	return ok && (!exists || !root.Name.IsInbox() || owner != nil && owner.CreatedAt > deleted.At.Unix())
}

// dropFormerName removes the records of a user who has been deleted, or whom the successor serves under a later name. A backend
// that was restored from a backup brings such records back, and its replica then seems to lack those mailboxes. Their files stay.
func (w *worker) dropFormerName(ctx context.Context, root mbox.Name) (dropped bool, err error) {
	v := w.host.State()
	record, exists := v.Get(root)
	_, lost := w.lost[root]
	switch {
	case !exists && !v.Incomplete():
		return true, pairjob.Write(ctx, w.host, mbox.Remove, w.missing[root])
	case record.Location.Server() != w.Backend || lost:
		return false, nil
	}

	home, err := w.home(root)
	if err != nil {
		return false, err
	}
	p, err := w.pair(ctx, home)
	if err != nil || !p.Target.HasSieveFolders() { // before Cyrus 3.6, each user would take a listing
		return false, err
	}
	inbox, err := p.Source.States(ctx, []mbox.Name{root})
	if err != nil || len(inbox) == 0 {
		return false, err
	}
	renamed, err := p.Renamed(ctx, w.failover, inbox[0])
	if err == nil && !root.IsInbox() {
		_, renamed, err = w.presentName(ctx, inbox[0])
	}
	if err != nil || renamed == "" {
		return false, err
	}
	if now, _ := w.host.State().Get(renamed); now.Missing || now.Location.Server() != home {
		return false, nil
	}
	return true, pairjob.Write(ctx, w.host, mbox.Remove, w.missing[root])
}

// copyMissing copies the user's mailboxes that the replica lacked, and points their records to home. originals and copies are
// what the two have under the old backend's names. It returns the folders for scripts that the copying has added to originals.
func (r *recovery) copyMissing(ctx context.Context, p *cyrussync.Pair, root mbox.Name, home mbox.Server, originals, copies []cyrusadmin.Folder) (added []cyrusadmin.Folder, err error) {
	records := r.missing[root]
	lacksAutomatic := slices.ContainsFunc(originals, func(original cyrusadmin.Folder) bool {
		_, automatic := cyrussync.IsAutomatic(original.Name)
		return automatic && !slices.ContainsFunc(copies, func(f cyrusadmin.Folder) bool { return f.UniqueID == original.UniqueID })
	})
	if len(records) == 0 && !lacksAutomatic {
		return nil, nil
	}
	missing := cyrussync.Missing{SetAside: r.setAside, ACLs: map[mbox.Name]mbox.ACL{}, Gap: r.uidGap()}
	missing.InUse = func(name mbox.Name) bool {
		e, _ := r.host.State().Get(name)
		return e.Location.Server() == home
	}
	if r.absent(root, home) {
		missing.OnlyAtSource = r.listed[root]
	}
	for _, e := range records {
		missing.ACLs[e.Name] = e.ACL
	}
	folders, otherwiseNamed, err := p.CopyMissing(ctx, r.failover, root, missing)
	if onNeither := errors.Is(err, cyrussync.ErrNotAtSource) && len(r.listed[root]) == 0; err != nil && !onNeither {
		return nil, err
	}
	for _, f := range folders {
		if _, automatic := cyrussync.IsAutomatic(f.Name); automatic && !slices.Contains(r.listed[root], f.Name) {
			added = append(added, f)
		}
	}

	var copied, renamed []mbox.Entry
	for _, e := range records {
		if slices.ContainsFunc(folders, func(f cyrusadmin.Folder) bool { return f.Name == e.Name }) {
			copied = append(copied, e)
		} else if slices.Contains(otherwiseNamed, e.Name) { // the user has it under its earlier name
			renamed = append(renamed, e)
		}
	}
	if err := errors.Join(pairjob.Repoint(ctx, r.host, r.Backend, home, copied), pairjob.Write(ctx, r.host, mbox.Remove, renamed), r.addRecords(ctx, p, folders)); err != nil {
		return nil, err
	}
	r.mailboxes.Add(int64(len(copied)))
	if left := len(records) - len(copied) - len(renamed); left > 0 {
		why := refusal(fmt.Sprintf("%d of its mailboxes are on neither backend; see murderctl backend forget", left))
		return added, folderRefusal{why, faultNowhere, root}
	}
	return added, nil
}

// uidGap lets a copied mailbox skip the UIDs that it may have used before it was lost: those after each failover since the old
// backend's, and after an earlier copy. For that, it grows by one each second.
func (r *recovery) uidGap() uint32 {
	return uint32(len(successors(r.host.State(), r.Backend)))*cyrussync.UIDGap + uint32(max(0, r.host.Now().Unix()-r.failover.At))
}

// addRecords puts the copied folders into the map whose records the failover has dropped.
func (r *recovery) addRecords(ctx context.Context, p *cyrussync.Pair, copied []cyrusadmin.Folder) error {
	var names []mbox.Name
	for _, f := range copied {
		if _, mapped := r.host.State().Get(f.Name); !mapped {
			names = append(names, f.Name)
		}
	}
	folders, err := p.Target.States(ctx, names)
	if err != nil {
		return err
	}
	home := p.Target.Conn().Server
	by := pairjob.Session(r.host, home)
	for _, f := range folders {
		add := mbox.Write{Kind: mbox.Activate, Name: f.Name, Location: mbox.At(home, f.Partition), ACL: f.ACL, IfIndex: mbox.IfAbsent, By: by}
		if _, err := r.host.Write(ctx, []mbox.Write{add}); err != nil {
			return err
		}
	}
	return nil
}
