package mailrestore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"murder/cluster/admin"
	"murder/cluster/admin/names"
	"murder/cluster/backends"
	"murder/cluster/pairs/pairjob"
	"murder/cluster/peer/outcome"
	"murder/fsm"
	"murder/internal/cyrusadmin"
	"murder/internal/cyrussync"
	"murder/internal/mbox"
)

// maxFloor leaves UIDs for the mail after a restore. Some clients take them for signed numbers.
const maxFloor = 1<<31 - 1<<26

// recreation needs fsm.RestoringKey, which changes how the log is applied. A node of an older release would diverge.
var recreation = backends.Operation{Name: "restores of whole accounts", Version: fsm.Version8}

// planRecreate gives each folder of the backup its present name. Mail folders that only the map has are created empty.
func (a *account) planRecreate(ctx context.Context) error {
	if _, err := a.admin.Begin(ctx, recreation); err != nil {
		return err
	}
	if a.floor.Stored > maxFloor {
		return outcome.Refuse("earlier restores have used up the UIDs: create the account, and restore its mail with --into")
	}
	if err := a.checkNoDeletedCopy(ctx); err != nil {
		return err
	}
	placed, err := a.placeSaved()
	if err != nil {
		return err
	}

	for _, name := range a.mapped() {
		if record, _ := a.v.Get(name); placed[name] == nil && a.ns.IsMail(name) {
			_, partition := record.Location.Split()
			placed[name] = &folder{goal: a.emptyFolder(name, partition)}
			a.note("%s is not in the backup, and is created empty.", name)
		}
	}
	// The root is first, and the deleted folders are last.
	list := slices.SortedFunc(maps.Keys(placed), mbox.OrderDB.Compare)
	first := slices.Index(list, a.root)
	if err := a.readLive(ctx, list...); err != nil {
		return err
	}

	for _, name := range slices.Concat(list[first:], list[:first]) {
		f := placed[name]
		there, exists := a.live[name]
		if f.Name, f.Created, f.exact = name, !exists, true; exists && there.Identity() != f.goal.Identity() {
			f = &folder{Name: name, goal: there, exact: true} // a newer folder, which has outlasted the inbox
		} else if exists {
			f.goal.Partition = there.Partition
		}
		if err := a.planExact(f); err != nil {
			return err
		}
		a.folders = append(a.folders, f)
	}

	if owner, personal := a.ns.Owner(a.root); personal && a.record.State == mbox.Absent {
		a.note("The user %s was deleted. Anyone who can log in with that name will get this mail.", owner)
	}
	return a.marks.Err()
}

// placeSaved returns the backup's folders by their present names. One that was deleted since returns if its name is free.
func (a *account) placeSaved() (map[mbox.Name]*folder, error) {
	placed := map[mbox.Name]*folder{}
	for i, saved := range a.index.Folders {
		goal, err := a.index.State(saved)
		if err != nil {
			return nil, err
		}
		name := a.past.Follow(saved.Name)
		record, known := a.v.Get(name)
		if known = known && i > 0 && fsm.MoveRoot(name) == a.root && name != a.root; !known {
			name = rebase(saved.Name, a.index.Root, a.root)
			record, _ = a.v.Get(name)
		}
		if !known && (placed[name] != nil || a.ns.IsDeleted(name)) {
			continue
		}

		if _, partition := cmp.Or(record.Location, a.record.Location).Split(); partition != "" {
			goal.Partition = partition
		}
		goal.Name, goal.ACL = name, a.rights(name, goal)
		placed[name] = &folder{saved: saved, goal: goal}
	}
	return placed, nil
}

// checkNoDeletedCopy refuses an account that can be undeleted. That is newer, and Cyrus would refuse its unique ID.
func (a *account) checkNoDeletedCopy(ctx context.Context) error {
	for _, kept := range names.Deleted(a.v, a.ns, a.root) {
		if kept.Original != a.root || a.record.State != mbox.Absent {
			continue
		}
		if id, err := a.liveIdentity(ctx, kept.Name); err != nil || id == a.entry.Identity {
			return cmp.Or(err, outcome.Refuse("Cyrus still has the deleted %s: use %s", a.root, admin.Suggest("mailbox undelete", a.root)))
		}
	}
	return nil
}

func (a *account) recreate(ctx context.Context) error {
	fillAll := func(ctx context.Context) error { return a.writeFolders(ctx, a.fill) }
	for _, step := range []func(context.Context) error{a.block, a.createRoots, a.stage, fillAll, a.restoreSettings, a.skipUIDs, a.release} {
		if err := step(ctx); err != nil {
			return err
		}
	}
	a.count(Progress{Accounts: 1})
	return nil
}

// records returns the account's records that name a server, with its deleted folders.
func (a *account) records(v *fsm.View, at mbox.Server) (list []mbox.Entry) {
	candidates := a.mapped()
	for _, kept := range names.Deleted(v, a.ns, a.root) {
		candidates = append(candidates, kept.Name)
	}
	for _, f := range a.folders {
		candidates = append(candidates, f.Name)
	}

	for _, name := range slices.Compact(slices.Sorted(slices.Values(candidates))) {
		if e, exists := v.Get(name); exists && fsm.MoveRoot(name) == a.root && e.Location.Server() == at {
			list = append(list, e)
		}
	}
	return list
}

// block marks the account as missing, so that its mail is deferred and its users stay out, and keeps that mark until release.
func (a *account) block(ctx context.Context) error {
	root := a.folders[0].goal
	if a.record.State == mbox.Absent {
		if err := a.register(ctx, a.v, root); err != nil {
			return err
		}
		a.record, _ = a.host.State().Get(a.root)
	}

	holder := a.record.Location.Server()
	unmarked := slices.DeleteFunc(a.records(a.host.State(), holder), func(e mbox.Entry) bool { return e.Missing || e.Name != a.root && holder != a.server })
	if err := pairjob.Write(ctx, a.host, mbox.MarkMissing, unmarked); err != nil {
		return err
	}
	if err := a.host.Propose(ctx, fsm.SetSetting{Key: fsm.RestoringKey(a.root), Value: a.host.ID}); err != nil {
		return err
	}

	v := a.host.State()
	if now, _ := v.Get(a.root); !v.Restoring(a.root) || now.Location != a.record.Location {
		return errors.Join(errors.New("its record has just changed"), a.host.Propose(ctx, fsm.SetSetting{Key: fsm.RestoringKey(a.root)}))
	}
	row, tracked := v.Reuse(a.root)
	if !tracked {
		return nil
	}
	row.State, row.ID = fsm.ReuseUnverified, fsm.InboxID{UniqueID: root.UniqueID, UIDValidity: root.UIDValidity}
	return a.host.Propose(ctx, fsm.UpdateReuses{Rows: []fsm.Reuse{row}})
}

// createRoots creates the first folder of each partition. A quota above the account must precede it: see cyrussync.addQuotasAbove.
func (a *account) createRoots(ctx context.Context) error {
	a.seenMu.Lock()
	defer a.seenMu.Unlock()
	if err := a.restoreQuotas(ctx, false); err != nil {
		return err
	}

	partitions := map[string]bool{}
	for _, f := range a.folders {
		if f.Created && !partitions[f.goal.Partition] {
			if err := a.out.Create(ctx, f.goal.Partial(0, 1)); err != nil {
				return fmt.Errorf("creating %s on the partition %s: %w", f.Name, f.goal.Partition, err)
			}
		}
		partitions[f.goal.Partition] = true
	}
	return nil
}

// renamed returns the present name of a mailbox that the backup refers to.
func (a *account) renamed(name mbox.Name) mbox.Name {
	if i := slices.IndexFunc(a.folders, func(f *folder) bool { return f.saved.Name == name }); i >= 0 {
		return a.folders[i].Name
	}
	return cmp.Or(a.past.Follow(name), name)
}

// restoreQuotas sets the account's own quota roots, or those above it, unless the backend has them.
func (a *account) restoreQuotas(ctx context.Context, own bool) error {
	for _, q := range a.index.Quotas {
		if q.Root = a.renamed(q.Root); own != (fsm.MoveRoot(q.Root) == a.root) || a.ns.IsDeleted(q.Root) {
			continue
		}
		there, err := a.c.QuotaLimits(ctx, q.Root)
		if err == nil && there.Root == "" {
			err = a.c.SetQuotaLimits(ctx, q)
		}
		if err != nil {
			return fmt.Errorf("setting the quota of %s: %w", q.Root, err)
		}
	}
	return nil
}

// restoreSettings reports what Cyrus refuses, which is no reason to keep a user out.
func (a *account) restoreSettings(ctx context.Context) (err error) {
	try := func(what string, result error) {
		if cyrussync.IsRefusal(result) {
			a.fail(a.root, fmt.Errorf("%s: %w", what, result))
		} else {
			err = cmp.Or(err, result)
		}
	}

	owner, _ := a.ns.Owner(a.root)
	for _, name := range a.index.Subscriptions {
		if name = a.renamed(name); !a.ns.IsDeleted(name) {
			try("the subscription to "+string(name), a.c.Subscribe(ctx, owner, name, true))
		}
	}
	for _, n := range a.index.Annotations {
		try("the annotation "+n.Entry, a.c.Annotate(ctx, "", cyrusadmin.Annotation{Entry: n.Entry, UserID: string(owner), Value: string(n.Value)}))
	}
	for _, s := range a.index.Scripts {
		if try("the script "+s.Name, a.c.PutScript(ctx, owner, s.Name, string(s.Text))); s.Active {
			try("activating the script "+s.Name, a.c.ActivateScript(ctx, owner, s.Name))
		}
	}

	a.seenMu.Lock()
	defer a.seenMu.Unlock()
	for _, s := range a.index.Seen {
		reader, _ := a.ns.Owner(a.renamed(a.ns.Inbox(s.User)))
		try("the seen state of "+string(s.User), a.out.StoreSeen(ctx, cmp.Or(reader, s.User), s.Seen))
	}
	return cmp.Or(err, a.restoreQuotas(ctx, true))
}

// skipUIDs adds the gap of a failover. That also notes how far each folder has come, so that a return of the lost backend can recover
// its newer mail.
func (a *account) skipUIDs(ctx context.Context) error {
	takeover := cyrussync.Takeover{At: a.host.Now().Unix(), Floor: &a.floor}
	if holder := a.record.Location.Server(); holder != a.server {
		takeover.Failover = pairjob.FailoverOf(a.v, holder)
	}
	acls := map[mbox.Name]mbox.ACL{}
	for _, f := range a.folders {
		acls[f.Name] = f.goal.ACL
	}

	failed, err := takeover.Prepare(ctx, a.c, a.root, acls)
	for name, why := range failed {
		err = cmp.Or(err, fmt.Errorf("%s: %w", name, why))
	}
	if err == nil && len(a.live) > 0 { // the floor must cover the gaps of an earlier attempt
		err = a.floor.Repair(ctx, a.c, acls)
	}
	if err != nil {
		return err
	}
	return cmp.Or(a.storeFloor(ctx), a.cfg.Backends.Disks.Flush(ctx, a.server))
}

// release gives the account to the map. The root comes last, so a repetition finds an unfinished account.
func (a *account) release(ctx context.Context) error {
	var list []mbox.Name
	for _, f := range a.folders { // with the parents that Cyrus may have added
		for name, more := f.Name, true; more && fsm.MoveRoot(name) == a.root; name, more = name.Parent() {
			list = append(list, name)
		}
	}
	if a.root.IsInbox() && len(a.index.Scripts) > 0 {
		list = append(list, a.root+".#sieve")
	}
	if err := a.readLive(ctx, list...); err != nil {
		return err
	}
	if err := checkInService(a.host.State(), a.server); err != nil {
		return err
	}
	if err := a.host.Propose(ctx, fsm.SetSetting{Key: fsm.RestoringKey(a.root)}); err != nil {
		return err
	}

	v, holder := a.host.State(), a.record.Location.Server()
	var lost, moved []mbox.Entry
	for _, e := range a.records(v, holder) {
		if f, exists := a.live[e.Name]; !exists {
			lost = append(lost, e)
		} else if holder != a.server && f.ACL == e.ACL && e.Location == mbox.At(holder, f.Partition) {
			moved = append(moved, e)
			delete(a.live, e.Name)
		}
	}
	if err := pairjob.Write(ctx, a.host, mbox.Remove, lost); err != nil {
		return err
	}

	states := slices.SortedFunc(maps.Values(a.live), func(x, y cyrusadmin.Folder) int { return mbox.OrderDB.Compare(y.Name, x.Name) })
	if err := a.register(ctx, v, states...); err != nil {
		return err
	}
	return pairjob.Repoint(ctx, a.host, holder, a.server, moved) // which, unlike writes, does not displace the map's history
}

// register points the records of folders to the backend, unless it serves them already.
func (a *account) register(ctx context.Context, v *fsm.View, folders ...cyrusadmin.Folder) error {
	by := pairjob.Session(a.host, a.server)
	by.Identity, by.Flags = "mail-restore", mbox.Takeover|mbox.Permissive
	var writes []mbox.Write
	for _, f := range folders {
		if record, exists := v.Get(f.Name); !exists || record.Missing || record.Location.Server() != a.server {
			writes = append(writes, mbox.Write{Kind: mbox.Activate, Name: f.Name, Location: mbox.At(a.server, f.Partition), ACL: f.ACL,
				IfIndex: cmp.Or(record.Index, mbox.IfAbsent), By: by})
		}
	}

	verdicts, err := a.host.Write(ctx, writes)
	now, _ := a.host.State().Get(a.root)
	for i, verdict := range verdicts {
		if w := writes[i]; w.Name == a.root && verdict.Outcome != mbox.Done && (w.IfIndex == mbox.IfAbsent || now.Location != w.Location) {
			return fmt.Errorf("the record of %s has just changed", a.root)
		}
	}
	return err
}
