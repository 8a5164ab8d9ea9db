package mailrestore

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"murder/cluster/admin"
	"murder/cluster/consensus/lineage"
	"murder/cluster/mailboxes/provision"
	"murder/cluster/peer/outcome"
	"murder/fsm"
	"murder/internal/cyrusadmin"
	"murder/internal/cyrussync"
	"murder/internal/mailrepo"
	"murder/internal/mbox"
	"murder/internal/sleep"
	"murder/internal/spool"
	"murder/internal/unexpunge"
)

// ownerRights are those that Cyrus gives a new user (acl.h, ACL_ALL).
const ownerRights = "lrswipkxtecdan"

// selection is what to restore of one account.
type selection struct {
	entry mailrepo.Entry // zero for an account of a lost backend that has no backup
	root  mbox.Name      // its present name
	// scope is the requested folder, below the name typedRoot.
	scope, typedRoot mbox.Name
	matches          map[string]bool // the only GUIDs, unless it is nil
}

// account is the restore of one selection.
type account struct {
	*task
	selection
	v      *fsm.View
	past   lineage.Past
	index  *mailrepo.Index
	into   mbox.Name
	record mbox.Entry // of root
	server mbox.Server
	c      *cyrusadmin.Client
	out    *cyrussync.Import

	recreates bool
	folders   []*folder
	live      map[mbox.Name]cyrusadmin.Folder
	listed    map[string]uint32 // by unique ID, the UID up to which marks has a live folder's messages
	// marks has the state of each GUID, and 1 for the key of each record that is to be appended.
	marks spool.Table
}

// The states of a GUID.
const (
	present = iota + 1
	wanted
	staged
)

// folder is one folder of the backup, and what becomes of it.
type folder struct {
	RestoredFolder
	saved mailrepo.Folder   // zero if no backup has it
	goal  cyrusadmin.Folder // with its present name, partition and ACL
	exact bool              // it gets the backup's UIDs, otherwise its messages are appended
}

// apply waits for an earlier restore of the account, such as one that is being stopped.
func (t *task) apply(ctx context.Context, s selection) error {
	for {
		if _, busy := t.busy.LoadOrStore(s.root, true); !busy {
			break
		}
		if err := sleep.OrError(ctx, 100*time.Millisecond); err != nil {
			return err
		}
	}
	defer t.busy.Delete(s.root)

	return t.withAccount(ctx, s, func(a *account) error {
		t.mu.Lock()
		t.servers[a.server] = true
		t.mu.Unlock()
		switch {
		case a.recreates:
			return a.recreate(ctx)
		case t.Backend != "" || t.Lost: // it has been restored meanwhile
			return nil
		}
		return a.merge(ctx)
	})
}

// withAccount plans an account's restore, and calls use.
func (t *task) withAccount(ctx context.Context, s selection, use func(*account) error) (err error) {
	a := &account{task: t, selection: s, index: new(mailrepo.Index), listed: map[string]uint32{}, marks: spool.Table{Dir: t.repo.TempDir}}
	defer a.marks.Close()
	if a.v, err = t.admin.Latest(ctx); err != nil {
		return err
	}
	a.past = lineage.Past{View: a.v, Time: s.entry.Saved}
	if err := a.locate(); err != nil {
		return err
	}

	if s.entry.Index != "" {
		if a.index, err = t.repo.OpenIndex(ctx, s.entry); err != nil {
			return a.explainCorrupt(err)
		}
		defer a.index.Close()
	}
	if a.c, err = t.admin.Dial(ctx, a.server); err != nil {
		return fmt.Errorf("logging in to %s: %w", a.server, err)
	}
	defer a.c.Close()

	var pace func(context.Context) error
	if a.v.SyncMode(a.server) != fsm.SyncOff && a.v.Pair(a.server).State == fsm.PairActive {
		pace = func(ctx context.Context) error { return a.cfg.Barrier(ctx, a.server, nil) }
	}
	a.out = cyrussync.NewImport(a.c, t.repo.TempDir, pace)

	if err := a.plan(ctx); err != nil {
		return err
	}
	return use(a)
}

// locate finds the account that gets the mail, and its backend.
func (a *account) locate() (err error) {
	if a.Into != "" {
		if a.into, err = a.resolveTyped(a.v, a.Into, func(name mbox.Name) bool { return a.inMap(a.v, name) }); a.into == "" || !a.ns.IsMail(a.into) {
			return cmp.Or(err, outcome.Refuse("%.200q is neither a mail folder of an existing user, nor an existing shared mailbox", a.Into))
		}
		a.root = fsm.MoveRoot(a.into)
	}

	record, exists := a.v.Get(a.root)
	holder := cmp.Or(record.Location.Server(), a.v.CurrentName(a.entry.Backend))
	a.record, a.server = record, a.v.Active(a.v.Serving(holder))
	if a.To != "" {
		if a.server, err = a.backend(a.v, a.To); err != nil {
			return err
		}
	}

	_, moving := a.v.MoveOf(a.root)
	switch {
	case moving || record.State == mbox.Reserved:
		return outcome.Refuse("%s is being moved or renamed: wait for that, or cancel it; see murderctl move status", a.root)
	case exists && holder != a.server && !a.v.Fenced(holder):
		return outcome.Refuse("%s is on %s: omit --to, or restore that whole backend", a.root, holder)
	case !exists && !slices.Contains(a.admin.Named(), a.server):
		return outcome.Refuse("the backend of %s is gone: name another with --to", a.root)
	}
	return checkInService(a.v, a.server)
}

func (a *account) plan(ctx context.Context) error {
	if err := a.readLive(ctx, a.root); err != nil {
		return err
	}
	root, found := a.live[a.root]
	resumes := a.v.Restoring(a.root)
	a.recreates = !found || resumes || a.record.Location.Server() != a.server
	narrowed := a.Only && a.root.IsInbox() || a.into != "" || a.matches != nil || a.scope.Below(a.typedRoot)
	foreign := found && a.into == "" && root.Identity() != a.entry.Identity && (a.entry.Index != "" || !resumes)

	switch {
	case foreign && !a.recreates:
		return errOtherOwner(a.entry)
	case foreign || found && a.recreates && !resumes && a.v.Leftover(a.root, a.server):
		return outcome.Refuse("%s has another copy of %s: see docs/runbooks/conflicts.md#delete-a-stale-copy", a.server, a.root)
	case !a.recreates && a.v.OwnerInDoubt(a.root):
		return outcome.Refuse("%s may belong to an earlier user of that name: see murderctl doctor", a.root)
	case !a.recreates:
		return a.planMerge(ctx)
	case a.HelpDesk || narrowed:
		return outcome.Refuse("%s is gone or missing. An administrator must first restore all of it: %s", a.root, admin.Suggest("backup mail restore", a.root))
	}
	return a.planRecreate(ctx)
}

// mapped returns the records of the account, without deleted folders.
func (a *account) mapped() (list []mbox.Name) {
	mbox.Subtree(a.host.State(), a.root, func(e mbox.Entry) bool {
		if a.root.IsInbox() || e.Name == a.root || !a.recreates && e.Location.Server() == a.server {
			list = append(list, e.Name)
		}
		return true
	})
	return list
}

// readLive reads the states of the named folders. It fails for one that Cyrus lists but cannot open.
func (a *account) readLive(ctx context.Context, list ...mbox.Name) error {
	states, err := a.c.States(ctx, slices.Compact(slices.Sorted(slices.Values(list))))
	if err != nil {
		return err
	}
	a.live = map[mbox.Name]cyrusadmin.Folder{}
	for _, f := range states {
		a.live[f.Name] = f
	}

	for _, name := range list {
		record, _ := a.v.Get(name)
		if _, opens := a.live[name]; opens || record.Missing || record.Location.Server() != a.server {
			continue
		}
		if broken, err := a.c.Unreadable(ctx, name); err != nil || broken {
			return cmp.Or(err, outcome.Refuse("%s cannot be opened on %s: first run reconstruct there (Debian: cyrus reconstruct)", name, a.server))
		}
	}
	return nil
}

// rebase returns a name after its ancestor from has been renamed.
func rebase(name, from, to mbox.Name) mbox.Name {
	if name != from && !name.Below(from) {
		return name
	}
	return to + name[len(from):]
}

// rights returns the ACL for a folder that is created, given the backup's. Rights may have been revoked since, so only the map can grant any.
func (a *account) rights(name mbox.Name, saved cyrusadmin.Folder) mbox.ACL {
	acl := cyrussync.NoRights
	if owner, personal := a.ns.Owner(a.root); personal {
		acl = mbox.ACL(string(owner) + "\t" + ownerRights + "\t")
	}

	record, exists := a.v.Get(name)
	switch {
	case exists && (saved.Name == "" || name == a.root || a.past.Follow(saved.Name) == name):
		return cmp.Or(record.ACL, acl)
	case exists: // the record is of a later folder
		return cmp.Or(cyrussync.CommonACL(saved, record.ACL), acl)
	}

	former, _ := a.ns.Owner(a.index.Root)
	var lost []string
	for id, rights := range saved.ACL.Entries {
		if id != string(former) {
			lost = append(lost, id+" "+rights)
		}
	}
	if len(lost) > 0 {
		a.note("%s does not get its former rights back: %s", name, strings.Join(lost, ", "))
	}
	return acl
}

// emptyFolder returns a new mail folder.
func (a *account) emptyFolder(name mbox.Name, partition string) cyrusadmin.Folder {
	f := cyrusadmin.EmptyFolder(name, strings.ToLower(rand.Text()[:24]), partition, a.rights(name, cyrusadmin.Folder{}))
	f.UIDValidity = uint32(a.host.Now().Unix())
	return f
}

// planExact counts and marks the messages that a folder lacks for the backup's UIDs.
func (a *account) planExact(f *folder) error {
	return a.messages(f, func(m mailrepo.Message) error {
		if m.Stored {
			a.marks.Set(m.GUID, wanted)
		}
		if m.Stored && !m.Expunged() {
			f.Messages, f.Bytes = f.Messages+1, f.Bytes+uint64(m.Size)
		} else if !m.Expunged() {
			a.note("%s lacks messages that Cyrus could not read when they were saved.", f.Name)
		}
		return nil
	})
}

// messages calls each for the backup's messages of a folder. For an exact one, it skips those that the backend has.
func (a *account) messages(f *folder, each func(mailrepo.Message) error) error {
	if f.saved.Name == "" {
		return nil
	}
	had := a.live[f.Name].LastUID
	return a.index.Messages(f.saved, func(m mailrepo.Message) error {
		if f.exact && m.UID <= had {
			return nil
		}
		return each(m)
	})
}

// stage uploads the wanted messages. What a corrupt backup lacks stays wanted, and is reported.
func (a *account) stage(ctx context.Context) error {
	partitions := map[string]bool{}
	for _, f := range a.folders {
		if f.saved.Name != "" {
			partitions[f.goal.Partition] = true
		}
	}
	needed := func(guid string) bool { return a.marks.Get(guid) >= wanted }

	for partition := range partitions {
		err := a.out.Stage(ctx, partition, func(put func(string, *io.SectionReader) error) error {
			err := a.index.Files(ctx, needed, func(guid string, file *io.SectionReader) error {
				if a.marks.Get(guid) == wanted {
					a.count(Progress{Bytes: uint64(file.Size())})
				}
				a.marks.Set(guid, staged)
				return put(guid, file)
			})
			if errors.Is(err, mailrepo.ErrCorrupt) {
				a.fail(a.root, a.explainCorrupt(err))
				return a.reportUnstaged()
			}
			return err
		})
		if err != nil {
			return err
		}
	}
	return a.marks.Err()
}

func (a *account) explainCorrupt(err error) error {
	if !errors.Is(err, mailrepo.ErrCorrupt) {
		return err
	}
	return fmt.Errorf("%w. An earlier backup may have that mail: %s", err, admin.Suggest("backup mail restore", a.root, "--at", "TIME"))
}

// reportUnstaged names the folders that have to do without messages.
func (a *account) reportUnstaged() error {
	for _, f := range a.folders {
		count, uids := 0, []string{}
		err := a.messages(f, func(m mailrepo.Message) error {
			if a.marks.Get(m.GUID) == wanted && (!m.Expunged() || a.marks.Get(recordKey(f, m.UID)) != 0) {
				count, uids = count+1, append(uids, fmt.Sprint(m.UID))[:min(count+1, 10)]
			}
			return nil
		})
		if err != nil {
			return err
		}
		if count > 0 {
			a.fail(f.Name, fmt.Errorf("%s (UID %s)", admin.Count(count, "message"), admin.Examples(uids, count)))
		}
	}
	return nil
}

// writeFolders follows stage, and then drops the uploaded files.
func (a *account) writeFolders(ctx context.Context, write func(context.Context, *folder) error) error {
	for _, f := range a.folders {
		if err := write(ctx, f); err != nil {
			return fmt.Errorf("%s: %w", f.Name, err)
		}
	}
	return a.c.Unstage(ctx)
}

// fill writes an exact folder.
func (a *account) fill(ctx context.Context, f *folder) error {
	old := a.live[f.Name]
	if old.LastUID > f.goal.LastUID || old.LastUID == f.goal.LastUID && old.ModSeq >= f.goal.ModSeq {
		return nil
	}

	records := func(each func(cyrusadmin.Record) error) error {
		return a.messages(f, func(m mailrepo.Message) error {
			if a.marks.Get(m.GUID) != staged && !m.Expunged() { // imapd would abort
				return each(m.AsExpunged())
			}
			return cmp.Or(a.marks.Err(), each(m.Record))
		})
	}
	return a.out.Fill(ctx, f.goal, old, records, func(part []cyrusadmin.Record) {
		a.count(Progress{Messages: len(slices.DeleteFunc(part, cyrusadmin.Record.Expunged))})
	})
}

// describe adds the plan to the report.
func (a *account) describe(ctx context.Context) (err error) {
	r := &a.report
	r.Name, r.Server, r.Saved = cmp.Or(r.Name, a.root), cmp.Or(r.Server, a.server), a.entry.Saved
	if a.recreates {
		r.Accounts++
	}

	var added []unexpunge.Total
	for _, f := range a.folders {
		r.add(Progress{Messages: f.Messages, Bytes: f.Bytes})
		if (f.Created || f.Messages > 0) && len(r.Folders) < maxListed {
			r.Folders = append(r.Folders, f.RestoredFolder)
		}
		total := unexpunge.Total{Name: f.Name, Messages: f.Messages, Bytes: f.Bytes}
		if f.Created {
			total.Name = a.root
		}
		if f.Messages > 0 {
			added = append(added, total)
		}
	}

	if !a.recreates && r.Obstacle == "" {
		r.Obstacle, err = provision.QuotaObstacle(ctx, a.c, added)
	}
	return err
}
