package cyrussync

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
)

// rescueBatch is how many messages are looked up in one pass over the target's hashes.
const rescueBatch = 8192

// Rescued counts what only the source has.
type Rescued struct {
	// Messages were appended at the target, or would be.
	Messages int
	Bytes    int64
	// Skipped are events, contacts and scripts, which cannot be merged, and messages whose file is missing or corrupt.
	Skipped int
	// Foreign are messages that may belong to an earlier owner of the name. ForeignFolder has some of them.
	Foreign       int
	ForeignFolder mbox.Name
}

// Rescue finds the messages of the root that only the source has, also in its deleted folders, and appends each once at the
// target, with its flags and date. With dryRun it only counts. It changes nothing at the source and can be repeated.
//
// Messages are compared by content across all folders of the root, so one that the user has moved or deleted at the target
// does not come back. A message goes to the same folder, even if that was renamed, or else to one with its folder's name,
// which is created if necessary. Nothing is appended from a folder that may be an earlier owner's.
func (p *Pair) Rescue(ctx context.Context, root mbox.Name, dryRun bool) (Rescued, error) {
	folders, err := p.Source.Folders(ctx, root)
	if err != nil || len(folders) == 0 {
		return Rescued{}, at(p.Source, err)
	}
	ns := p.Source.Namespace()
	homes, err := p.Target.Folders(ctx, undeleted(ns, root))
	if err == nil && (len(homes) == 0 || homes[0].Name != undeleted(ns, root)) {
		err = fmt.Errorf("%s: %w", root, cyrusadmin.ErrNoMailbox)
	}
	if err != nil {
		return Rescued{}, at(p.Target, err)
	}
	r := &rescue{Pair: p, dryRun: dryRun, known: &spool{dir: p.TempDir}, unread: homes,
		homeByID: byUniqueID(homes), homeByName: byName(homes), partition: homes[0].Partition}
	defer r.known.close()
	r.sameOwner = folders[0].Name == homes[0].Name && folders[0].UniqueID == homes[0].UniqueID
	folders = slices.DeleteFunc(folders, func(f cyrusadmin.Folder) bool { return f.LastUID == 0 || f.SameMessages(r.homeByID[f.UniqueID]) })
	for _, f := range folders {
		if err := r.folder(ctx, f); err != nil {
			return r.result, fmt.Errorf("recovering messages of %s: %w", f.Name, err)
		}
	}
	return r.result, p.unstage(ctx)
}

// Replicated reports whether each message of the source's folders has reached the target's folder with the same unique ID.
// Rescue then has nothing to do. Unlike Rescue it sends no LIST: for an administrator, Cyrus scans all mailboxes whatever the
// pattern (mboxlist.c, mboxlist_do_find).
func (p *Pair) Replicated(ctx context.Context, folders, copies []cyrusadmin.Folder) (bool, error) {
	homes := byUniqueID(copies)
	for _, f := range folders {
		home, ok := homes[f.UniqueID]
		if !ok {
			return false, nil
		}
		if f.LastUID == 0 || f.SameMessages(home) {
			continue
		}
		late := false
		if err := p.eachLate(ctx, f, home, func(cyrusadmin.Record) error { late = true; return nil }); err != nil || late {
			return false, err
		}
	}
	return true, nil
}

type rescue struct {
	*Pair
	dryRun     bool
	homeByID   map[string]cyrusadmin.Folder
	homeByName map[mbox.Name]cyrusadmin.Folder
	partition  string              // for new folders
	known      *spool              // the GUIDs at the target, one per line
	unread     []cyrusadmin.Folder // the target's folders that are not in known yet
	sameOwner  bool                // the root is the same mailbox at the target, by its unique ID
	result     Rescued
}

// isOwn reports whether a folder of the source is known to belong to the root's owner at the target. A name can be given to
// another person after a deletion or a rename, and Cyrus keeps the deleted folders of all its owners side by side.
func (r *rescue) isOwn(f cyrusadmin.Folder) bool {
	ns := r.Source.Namespace()
	if home, ok := r.homeByID[f.UniqueID]; ok && !ns.IsDeleted(home.Name) {
		return true
	}
	return r.sameOwner && !ns.IsDeleted(f.Name)
}

func (r *rescue) learn(ctx context.Context, home cyrusadmin.Folder) error {
	list, err := r.dump(ctx, r.Target, home.Name)
	if err != nil {
		return err
	}
	defer list.close()
	return eachRecord(list, r.remember)
}

func (r *rescue) remember(record cyrusadmin.Record) error {
	_, err := io.WriteString(r.known, record.GUID+"\n")
	return err
}

// eachLate calls each for the messages of f that replication has not brought to home.
func (p *Pair) eachLate(ctx context.Context, f, home cyrusadmin.Folder, each func(cyrusadmin.Record) error) error {
	list, err := p.dump(ctx, p.Source, f.Name)
	if err != nil {
		return err
	}
	defer list.close()
	replicated, err := p.replicatedUpTo(ctx, list, home)
	if err != nil {
		return err
	}
	return eachRecord(list, func(record cyrusadmin.Record) error {
		if record.UID <= replicated || record.Expunged() {
			return nil
		}
		return each(record)
	})
}

func (r *rescue) folder(ctx context.Context, f cyrusadmin.Folder) error {
	var candidates []cyrusadmin.Record
	memory := 0
	err := r.eachLate(ctx, f, r.homeByID[f.UniqueID], func(record cyrusadmin.Record) error {
		if candidates, memory = append(candidates, record), memory+record.Memory(); len(candidates) < rescueBatch && memory < batchMemory {
			return nil
		}
		full := candidates
		candidates, memory = nil, 0
		return r.appendUnknown(ctx, f, full)
	})
	if err != nil {
		return err
	}
	return r.appendUnknown(ctx, f, candidates)
}

// replicatedUpTo returns the highest UID that is the same message in both copies of a folder. Replication keeps the order, so
// an earlier message that the target lacks was deleted and purged there.
func (p *Pair) replicatedUpTo(ctx context.Context, list *spool, home cyrusadmin.Folder) (uid uint32, err error) {
	if home.Name == "" {
		return 0, nil
	}
	other, err := p.dump(ctx, p.Target, home.Name)
	if err != nil {
		return 0, err
	}
	defer other.close()
	a, errA := cyrusadmin.NewFolderReader(list.reader())
	b, errB := cyrusadmin.NewFolderReader(other.reader())
	if err := errors.Join(errA, errB); err != nil {
		return 0, err
	}
	diverged := false
	err = merge(a, b, func(x, y cyrusadmin.Record) error {
		if x.UID == y.UID {
			// A later match is chance: a message that an MTA delivered to both, or one that was rescued before.
			if diverged = diverged || x.GUID != y.GUID; !diverged {
				uid = x.UID
			}
		}
		return nil
	})
	return uid, err
}

func (r *rescue) appendUnknown(ctx context.Context, f cyrusadmin.Folder, candidates []cyrusadmin.Record) error {
	if len(candidates) == 0 {
		return nil
	}
	for ; len(r.unread) > 0; r.unread = r.unread[1:] { // only now, because most users have no candidates
		if err := r.learn(ctx, r.unread[0]); err != nil {
			return err
		}
	}
	unknown := make(map[string]bool, len(candidates))
	for _, record := range candidates {
		unknown[record.GUID] = true
	}
	lines := bufio.NewScanner(r.known.reader())
	for lines.Scan() {
		delete(unknown, string(lines.Bytes()))
	}
	if err := lines.Err(); err != nil {
		return err
	}
	var b batch
	for _, record := range candidates {
		if !unknown[record.GUID] {
			continue
		}
		if delete(unknown, record.GUID); !r.isOwn(f) {
			r.result.Foreign, r.result.ForeignFolder = r.result.Foreign+1, f.Name
		} else if !f.IsMail() {
			r.result.Skipped++
		} else if b.add(record, true) {
			if err := r.restore(ctx, f, b.take()); err != nil {
				return err
			}
		}
	}
	return r.restore(ctx, f, b.take())
}

func (r *rescue) restore(ctx context.Context, f cyrusadmin.Folder, records []cyrusadmin.Record) error {
	if len(records) > 0 && !r.dryRun {
		ns := r.Source.Namespace()
		home := r.homeByID[f.UniqueID]
		if home.Name == "" || ns.IsDeleted(home.Name) {
			home = r.homeByName[undeleted(ns, f.Name)]
			home.Name = undeleted(ns, f.Name)
		}
		partition, wanted := cmp.Or(home.Partition, r.partition), len(records)
		if err := r.stage(ctx, f, partition, records); err != nil {
			return err
		}
		records = slices.DeleteFunc(records, func(record cyrusadmin.Record) bool { return !r.isStaged(partition, record) })
		r.result.Skipped += wanted - len(records)
		if err := r.Target.Restore(ctx, home.Name, partition, f.ACL, records); err != nil {
			return r.written(err)
		}
	}
	for _, record := range records {
		r.result.Messages++
		r.result.Bytes += int64(record.Size)
		if err := r.remember(record); err != nil {
			return err
		}
	}
	return nil
}

// undeleted returns the name that a deleted mailbox had, and any other name unchanged. Cyrus: mboxname_todeleted puts a
// prefix before the name and the time after it.
func undeleted(ns mbox.Namespace, name mbox.Name) mbox.Name {
	_, local := name.Split()
	first, last := strings.IndexByte(string(local), '.'), strings.LastIndexByte(string(local), '.')
	if !ns.IsDeleted(name) || first == last {
		return name
	}
	return name[:len(name)-len(local)] + local[first+1:last]
}
