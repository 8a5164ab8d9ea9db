package mailrestore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"murder/cluster/admin"
	"murder/cluster/admin/names"
	"murder/cluster/peer/outcome"
	"murder/internal/cyrusadmin"
	"murder/internal/cyrussync"
	"murder/internal/mailrepo"
	"murder/internal/mbox"
)

const (
	maxAttempts = 100 // to append one batch
	maxScans    = 5   // of an account that keeps receiving mail
)

// planMerge finds the messages that the account has in no folder.
func (a *account) planMerge(ctx context.Context) error {
	list := a.mapped()
	for _, kept := range names.Deleted(a.v, a.ns, a.root) {
		list = append(list, kept.Name)
	}
	for _, saved := range a.index.Folders {
		list = append(list, a.destination(saved.Name))
	}
	if err := a.readLive(ctx, list...); err != nil {
		return err
	}
	byID := map[string]cyrusadmin.Folder{}
	for _, f := range a.live {
		byID[f.UniqueID] = f
	}

	requested := false
	for _, saved := range a.index.Folders {
		state, err := a.index.State(saved)
		if err != nil {
			return err
		}
		same := byID[state.UniqueID]
		if !a.inScope(a.original(saved.Name)) && !a.inScope(same.Name) {
			continue
		}

		requested = true
		if f := a.place(state, same); f != nil {
			f.saved, f.Name = saved, f.goal.Name
			a.folders = append(a.folders, f)
		}
	}
	if !requested && a.matches == nil {
		return outcome.Refuse("this backup has no folder %s: check the name, or choose an earlier backup with --at", a.scope)
	}

	if err := a.scanAll(ctx); err != nil {
		return err
	}
	if err := cmp.Or(a.pick(inUse), a.pick(inDeletedFolder), a.pick(expunged), a.marks.Err()); err != nil {
		return err
	}

	a.folders = slices.DeleteFunc(a.folders, func(f *folder) bool {
		return f.Messages == 0 && (a.matches != nil || a.into != "" || a.ns.IsDeleted(f.saved.Name))
	})
	return nil
}

// original returns the name that a folder of the backup has in the request's terms, also if it was deleted.
func (a *account) original(saved mbox.Name) mbox.Name {
	if kept, deleted := names.AsCopy(a.ns, saved); deleted {
		saved = kept.Original
	}
	return rebase(saved, a.index.Root, a.typedRoot)
}

// destination returns the name for a folder of the backup that the account does not have.
func (a *account) destination(saved mbox.Name) mbox.Name {
	name := a.original(saved)
	switch {
	case a.into == "":
		return rebase(name, a.typedRoot, a.root)
	case a.matches != nil || !a.root.IsInbox() || !name.Below(a.scope):
		return a.into
	}
	return rebase(name, a.scope, a.into)
}

func (a *account) inScope(name mbox.Name) bool {
	return name == a.scope || !a.Only && name.Below(a.scope)
}

// place decides where a folder of the backup goes. same is the live one with its unique ID, if any. It returns nil to skip it.
func (a *account) place(saved, same cyrusadmin.Folder) *folder {
	name := a.destination(saved.Name)
	namesake, taken := a.live[name]
	partition := a.live[a.root].Partition
	switch {
	case a.ns.IsDeleted(saved.Name) && (!a.Expunged && a.matches == nil || !saved.IsMail()),
		!saved.IsMail() && (a.into != "" || a.matches != nil),
		name != a.root && !name.Below(a.root): // deleted under an earlier name of the user
		return nil
	case a.into != "" && taken:
		return &folder{goal: namesake}
	case a.into != "":
		return &folder{Created: true, goal: a.emptyFolder(name, partition)}
	case a.ns.IsDeleted(same.Name):
		a.note("Skipped: %s, whose deleted copy Cyrus still has. Use %s", name, admin.Suggest("mailbox undelete", name))
		return nil
	case same.Name != "" && saved.IsMail() && len(a.newReaders(saved, same)) > 0:
		a.note("Skipped: %s, because it has been shared with %s since. To restore its mail, name it or another folder with --into.",
			same.Name, admin.Few(a.newReaders(saved, same)))
		return nil
	case same.Name != "" && saved.IsMail():
		return &folder{goal: same}
	case same.Name != "" && (same.UIDValidity == saved.UIDValidity || same.LastUID > saved.LastUID):
		return nil
	case same.Name != "": // an interrupted restore has created it
		saved.Name, saved.UIDValidity, saved.ACL, saved.Partition = same.Name, same.UIDValidity, same.ACL, same.Partition
		saved.LastUID += cyrussync.UIDGap
		return &folder{goal: saved, exact: true}
	case taken && saved.IsMail() && namesake.IsMail() && len(a.newReaders(saved, namesake)) == 0:
		return &folder{goal: namesake}
	case taken:
		a.note("Skipped: %s, because another folder has its name. For mail, name a folder with --into.", name)
		return nil
	}
	return a.revive(saved, name, partition)
}

// newReaders returns who, apart from the owner, can read a live folder and could not read the saved one. The owner may have deleted
// private mail before sharing the folder.
func (a *account) newReaders(saved, live cyrusadmin.Folder) []string {
	owner, _ := a.ns.Owner(a.root)
	return slices.DeleteFunc(readRights(live.ACL).Beyond(readRights(saved.ACL)), func(id string) bool { return id == string(owner) })
}

// readRights returns what an ACL grants or denies of the right to read.
func readRights(acl mbox.ACL) (only mbox.ACL) {
	for id, rights := range acl.Entries {
		if strings.Contains(rights, "r") {
			only += mbox.ACL(id + "\tr\t")
		}
	}
	return only
}

// revive plans a folder that is gone. With a new UIDVALIDITY, clients drop what they have cached. The gap is for the seen state of
// other readers, which Cyrus keeps by unique ID.
func (a *account) revive(saved cyrusadmin.Folder, name mbox.Name, partition string) *folder {
	if record, _ := a.v.Get(name); record.Location.Server() == a.server { // which register keeps
		_, recorded := record.Location.Split()
		partition = cmp.Or(recorded, partition)
	}

	goal := saved.Partial(saved.LastUID+cyrussync.UIDGap, saved.ModSeq)
	goal.Name, goal.Partition, goal.ACL = name, partition, a.rights(name, saved)
	for _, f := range a.live {
		goal.UIDValidity, goal.ModSeq = max(goal.UIDValidity, f.UIDValidity), max(goal.ModSeq, f.ModSeq)
	}
	goal.UIDValidity, goal.ModSeq = max(goal.UIDValidity, uint32(a.host.Now().Unix()))+1, goal.ModSeq+1
	return &folder{Created: true, goal: goal, exact: !saved.IsMail()}
}

func recordKey(f *folder, uid uint32) string { return fmt.Sprint(f.saved.Identity, " ", uid) }

// How a message was saved, in the order of preference. One that was moved is also expunged in its earlier folder.
const (
	inUse = iota
	inDeletedFolder
	expunged
)

// pick chooses one record for each absent message, among those that were saved in one way.
func (a *account) pick(how int) error {
	for _, f := range a.folders {
		var err error
		switch {
		case f.exact && how == inUse:
			err = a.planExact(f)
		case !f.exact && (how == inUse && !a.ns.IsDeleted(f.saved.Name) || how != inUse && (a.Expunged || a.matches != nil)):
			err = a.messages(f, func(m mailrepo.Message) error {
				fits := m.Stored && m.Expunged() == (how == expunged) && (a.matches == nil || a.matches[m.GUID])
				if fits && a.marks.Get(m.GUID) == 0 {
					a.marks.Set(m.GUID, wanted)
					a.marks.Set(recordKey(f, m.UID), 1)
					f.Messages, f.Bytes = f.Messages+1, f.Bytes+uint64(m.Size)
				}
				return nil
			})
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// scanAll repeats until no folder has received mail, because a message that is being moved can be absent from both lists.
func (a *account) scanAll(ctx context.Context) error {
	for range maxScans {
		if arrived, err := a.scan(ctx, ""); err != nil || !arrived {
			return err
		}
	}
	return nil
}

// scan reads the account's states, and marks the messages that have arrived in one folder, or in all.
func (a *account) scan(ctx context.Context, only mbox.Name) (arrived bool, _ error) {
	if err := a.readLive(ctx, slices.AppendSeq(a.mapped(), maps.Keys(a.live))...); err != nil {
		return false, err
	}

	for name, f := range a.live {
		had, known := a.listed[f.UniqueID]
		if f.LastUID == had || !f.IsMail() || a.ns.IsDeleted(name) || only != "" && name != only {
			a.listed[f.UniqueID] = had
			continue
		}
		state, err := a.c.EachRecord(ctx, name, func(r cyrusadmin.Record) {
			if !r.Expunged() || known && r.UID > had { // the user may have moved it on already
				a.marks.Set(r.GUID, present)
			}
		})
		if err != nil && !errors.Is(err, cyrusadmin.ErrNoMailbox) {
			return false, err
		}
		a.listed[state.UniqueID], arrived = state.LastUID, true
	}
	return arrived, a.marks.Err()
}

func (a *account) merge(ctx context.Context) error {
	if err := a.stage(ctx); err != nil {
		return err
	}
	if err := a.scanAll(ctx); err != nil {
		return err
	}
	return a.writeFolders(ctx, a.mergeFolder)
}

func (a *account) mergeFolder(ctx context.Context, f *folder) error {
	if f.Created || f.exact {
		if err := a.createFolder(ctx, f); err != nil {
			return err
		}
	}
	if err := a.register(ctx, a.host.State(), f.goal); err != nil || f.exact || f.Messages == 0 {
		return err
	}

	records := func(each func(cyrusadmin.Record) error) error {
		return a.messages(f, func(m mailrepo.Message) error {
			if a.marks.Get(recordKey(f, m.UID)) == 0 {
				return a.marks.Err()
			}
			return each(m.Record)
		})
	}
	return a.out.Batches(ctx, f.goal.Partition, records, func(part []cyrusadmin.Record, _ bool) error { return a.appendAbsent(ctx, f, part) })
}

// createFolder looks again first, because Cyrus would remove an unused folder that has taken the name.
func (a *account) createFolder(ctx context.Context, f *folder) error {
	if err := a.checkServed(ctx); err != nil {
		return err
	}
	if err := a.readLive(ctx, slices.AppendSeq([]mbox.Name{f.Name}, maps.Keys(a.live))...); err != nil {
		return err
	}
	if there, exists := a.live[f.Name]; exists && !f.exact { // several folders of the backup can have one destination
		f.goal = there
		return nil
	} else if exists && there.UniqueID != f.goal.UniqueID {
		return errors.New("another folder has just taken its name")
	}

	var err error
	if f.exact {
		err = a.fill(ctx, f)
	} else if err = a.out.Create(ctx, f.goal); err == nil {
		a.live[f.Name] = f.goal
	}
	owner, personal := a.ns.Owner(a.root)
	if err != nil || !personal || a.into == "" && !slices.Contains(a.index.Subscriptions, f.saved.Name) {
		return err
	}
	return a.c.Subscribe(ctx, owner, f.Name, true)
}

// checkServed fails if the account has left its backend, or is about to.
func (a *account) checkServed(ctx context.Context) error {
	v, err := a.admin.Latest(ctx)
	if err != nil {
		return err
	}
	record, _ := v.Get(a.root)
	if _, moving := v.MoveOf(a.root); moving || record.State != mbox.Active || record.Location.Server() != a.server {
		return errors.New("the account has been moved, renamed or deleted")
	}
	return checkInService(v, a.server)
}

// appendAbsent appends the messages that have not arrived meanwhile. From Cyrus 3.6 on, that is atomic: see package unexpunge.
func (a *account) appendAbsent(ctx context.Context, f *folder, records []cyrusadmin.Record) error {
	if err := a.checkServed(ctx); err != nil {
		return err
	}

	for range maxAttempts {
		arrived, err := a.scan(ctx, f.Name)
		records = slices.DeleteFunc(records, func(r cyrusadmin.Record) bool { return a.marks.Get(r.GUID) != staged })
		if err = cmp.Or(err, a.marks.Err()); err != nil || len(records) == 0 {
			return err
		}
		if arrived { // listing them has taken time
			continue
		}

		if err := a.append(ctx, f, records); !errors.Is(err, cyrusadmin.ErrChanged) {
			return err
		}
	}
	return errors.New("the folder changes too often")
}

func (a *account) append(ctx context.Context, f *folder, records []cyrusadmin.Record) (err error) {
	state := a.live[f.Name]
	if state.Identity() != f.goal.Identity() || state.Partition != f.goal.Partition {
		return errors.New("the folder has just been deleted, replaced or moved")
	}
	var modSeq uint64 // JMAP clients keep one for the whole account
	for _, other := range a.live {
		modSeq = max(modSeq, other.ModSeq)
	}

	if a.c.CanReappend() {
		err = a.c.Reappend(ctx, state, records, modSeq+1, a.host.Now())
	} else {
		err = a.c.Restore(ctx, state.Name, state.Partition, state.ACL, cyrusadmin.Undeleted(records), nil)
	}
	if err != nil {
		return err
	}

	a.listed[state.UniqueID] += uint32(len(records)) // a higher last UID shows that something else has arrived
	a.count(Progress{Messages: len(records)})
	return nil
}
