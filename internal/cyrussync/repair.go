package cyrussync

import (
	"cmp"
	"context"
	"errors"
	"io"
	"maps"
	"slices"
	"time"

	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
	"murder/internal/spool"
)

// A power cut can lose the file of a message and keep its index record. The copies of the folder then look equal, and Cyrus
// never sends a file again for a record that the other side has (sync_support.c, sync_mailbox_compare_update).

// repairAttempts limits the repairs of a folder that keeps changing.
const repairAttempts = 100

// LostFiles has the GUIDs of a folder's messages without a readable file, by UID.
type LostFiles map[uint32]string

// arrived is when a message came into its folder, or later, in Unix seconds.
func arrived(r cyrusadmin.Record) int64 { return cmp.Or(int64(r.Saved()), r.Updated().Unix()) }

// FindLostFiles reads the messages that a folder has got since a time in Unix seconds, and the one before. If that is lost
// too, as when old mail was being copied, it reads all and sets older.
func (p *Pair) FindLostFiles(ctx context.Context, c *cyrusadmin.Client, name mbox.Name, since int64) (lost LostFiles, older bool, _ error) {
	list, err := p.dump(ctx, c, name)
	if err != nil {
		return nil, false, err
	}
	defer list.Close()

	var before uint32
	_, err = eachMessage(list, func(r cyrusadmin.Record) {
		if arrived(r) < since {
			before = r.UID
		}
	})
	if err == nil {
		lost, err = fileless(ctx, c, list, func(r cyrusadmin.Record) bool { return r.UID == before || arrived(r) >= since })
	}
	if older = lost[before] != ""; older && err == nil {
		lost, err = fileless(ctx, c, list, func(cyrusadmin.Record) bool { return true })
	}
	return lost, older, err
}

// fileless reads the selected messages of a list.
func fileless(ctx context.Context, c *cyrusadmin.Client, list *spool.Buffer, selected func(cyrusadmin.Record) bool) (LostFiles, error) {
	lost := LostFiles{}
	var wanted []cyrusadmin.Record
	f, err := eachMessage(list, func(r cyrusadmin.Record) {
		if selected(r) {
			lost[r.UID], wanted = r.GUID, append(wanted, cyrusadmin.Record{UID: r.UID, GUID: r.GUID})
		}
	})
	if err == nil && len(wanted) > 0 {
		err = c.Fetch(ctx, f, wanted, func(r cyrusadmin.Record, _ int64, file io.Reader) error {
			delete(lost, r.UID) // Cyrus has verified the GUID
			_, err := io.Copy(io.Discard, file)
			return err
		})
	}
	return lost, at(c, err)
}

// eachMessage skips expunged records, and returns the list's folder.
func eachMessage(list *spool.Buffer, each func(cyrusadmin.Record)) (cyrusadmin.Folder, error) {
	reader, err := cyrusadmin.NewFolderReader(list.Reader())
	if err != nil {
		return cyrusadmin.Folder{}, err
	}
	return reader.Folder, merge(reader, nil, func(r, _ cyrusadmin.Record) error {
		if !r.Expunged() {
			each(r)
		}
		return nil
	})
}

// Repair gives lost messages new UIDs at the source, with intact files, so that replication sends them again. It takes a file
// from any of the account's folders there, also of an expunged message, or else from the target. It returns the UIDs that
// it could not repair.
func (p *Pair) Repair(ctx context.Context, name mbox.Name, lost LostFiles, account []mbox.Name) (left []uint32, _ error) {
	lost = maps.Clone(lost)
	for attempt := 0; len(lost) > 0; attempt++ {
		copies, err := p.Target.States(ctx, []mbox.Name{name}) // first, so that it is not ahead by chance
		if err != nil {
			return nil, at(p.Target, err)
		}
		f, records, err := p.readLost(ctx, name, lost)
		if err != nil || len(records) == 0 {
			return left, err
		}
		copied := byUniqueID(copies)[f.UniqueID]
		restored := copied.LastUID > f.LastUID || copied.ModSeq > f.ModSeq // new UIDs would hide that
		if restored || !p.Source.CanReappend() {
			return append(left, slices.Sorted(maps.Keys(lost))...), nil
		}

		unstaged, err := p.renew(ctx, f, copied, records, account)
		if errors.Is(err, cyrusadmin.ErrChanged) && attempt < repairAttempts {
			continue
		} else if err != nil {
			return nil, at(p.Source, err)
		}
		for _, r := range records {
			delete(lost, r.UID)
			if unstaged[r.GUID] {
				left = append(left, r.UID)
			}
		}
	}
	return left, nil
}

// readLost returns a folder's state at the source, and one batch of the lost messages that it still has.
func (p *Pair) readLost(ctx context.Context, name mbox.Name, lost LostFiles) (f cyrusadmin.Folder, records []cyrusadmin.Record, _ error) {
	list, err := p.dump(ctx, p.Source, name)
	if err != nil {
		return f, nil, err
	}
	defer list.Close()

	f, err = eachMessage(list, func(r cyrusadmin.Record) {
		if lost[r.UID] == r.GUID && len(records) < batchRecords {
			records = append(records, r)
		}
	})
	return f, records, at(p.Source, err)
}

// renew repairs one batch, and returns the GUIDs for which it has found no file. copied is the target's folder, or zero.
func (p *Pair) renew(ctx context.Context, f, copied cyrusadmin.Folder, records []cyrusadmin.Record, account []mbox.Name) (map[string]bool, error) {
	var guids []string
	for _, r := range records {
		guids = append(guids, r.GUID)
	}
	missing, err := p.Source.Reserve(ctx, f.Partition, append([]mbox.Name{f.Name}, account...), slices.Compact(slices.Sorted(slices.Values(guids))))
	if err != nil {
		return nil, err
	}

	back := &Pair{Source: p.Target, Target: p.Source, TempDir: p.TempDir, staged: map[stagedFile]bool{}}
	wanted := slices.DeleteFunc(slices.Clone(records), func(r cyrusadmin.Record) bool { return !missing[r.GUID] || copied.Name == "" })
	if err := back.stage(ctx, copied, f.Partition, wanted); err != nil {
		return nil, err
	}
	maps.DeleteFunc(missing, func(guid string, _ bool) bool { return back.staged[stagedFile{f.Partition, guid}] })
	records = slices.DeleteFunc(slices.Clone(records), func(r cyrusadmin.Record) bool { return missing[r.GUID] })
	if len(records) == 0 {
		return missing, nil
	}

	others, err := p.Source.States(ctx, account)
	modSeq := f.ModSeq
	for _, other := range others { // JMAP clients keep one for all folders
		modSeq = max(modSeq, other.ModSeq)
	}
	if err == nil {
		err = p.Source.Renumber(ctx, f, records, modSeq+1, time.Now())
	}
	return missing, cmp.Or(err, p.Source.Unstage(ctx))
}

// SendRepaired follows Repair. It copies a folder to a replica that has never got one of the lost messages. sync_client cannot:
// it would send the old record's file for both records (sync_support.c, sync_send_file).
func (p *Pair) SendRepaired(ctx context.Context, name mbox.Name, lost LostFiles) (err error) {
	for range 3 { // sync_client may be writing there too
		var f cyrusadmin.Folder
		if f, err = p.Source.Folder(ctx, name); err != nil {
			return at(p.Source, err)
		}
		copied, absent := p.Target.Folder(ctx, name)
		switch {
		case errors.Is(absent, cyrusadmin.ErrNoMailbox):
			copied = cyrusadmin.Folder{Name: name, Partition: f.Partition}
		case absent != nil || copied.UniqueID != f.UniqueID || copied.LastUID >= slices.Max(slices.Collect(maps.Keys(lost))):
			return at(p.Target, absent)
		}
		if err = cmp.Or(p.copyFolder(ctx, f, copied), p.unstage(ctx)); err == nil {
			return nil
		}
	}
	return err
}

// FindDamaged reads all messages that a server has of a root, and returns a folder with a lost file, or "".
func (p *Pair) FindDamaged(ctx context.Context, name mbox.Server, root mbox.Name) (mbox.Name, error) {
	c, err := p.Dialer.Dial(ctx, name)
	if err != nil {
		return "", err
	}
	defer c.Close()

	folders, err := c.Folders(ctx, root)
	for _, f := range folders {
		if lost, _, err := p.FindLostFiles(ctx, c, f.Name, 0); err != nil || len(lost) > 0 {
			return f.Name, err
		}
	}
	return "", at(c, err)
}

// repairCopy repairs a folder that an earlier attempt has copied to the target.
func (p *Pair) repairCopy(ctx context.Context, name mbox.Name) error {
	lost, _, err := p.FindLostFiles(ctx, p.Target, name, 0)
	if err == nil && len(lost) > 0 {
		_, err = p.repairAtTarget(ctx, name, lost)
	}
	return err
}

// RepairTarget repairs the messages that a folder of the source has got since a time in Unix seconds, and whose files only the
// target has lost. It counts those that it has repaired, and those that it could not.
func (p *Pair) RepairTarget(ctx context.Context, f cyrusadmin.Folder, since int64) (repaired, left int, _ error) {
	if f.LastUID == 0 || int64(f.LastAppend()) < since {
		return 0, 0, nil
	}
	copies, err := p.Target.States(ctx, []mbox.Name{f.Name})
	if err != nil || len(copies) == 0 || copies[0].UniqueID != f.UniqueID {
		return 0, 0, at(p.Target, err)
	}
	list, err := p.dump(ctx, p.Target, f.Name)
	if err != nil {
		return 0, 0, err
	}
	defer list.Close()
	lost, err := fileless(ctx, p.Target, list, func(r cyrusadmin.Record) bool { return r.UID <= f.LastUID && arrived(r) >= since })
	if err != nil || len(lost) == 0 {
		return 0, 0, err
	}

	lostToo, _, err := p.FindLostFiles(ctx, p.Source, f.Name, since)
	if err != nil {
		return 0, 0, err
	}
	maps.DeleteFunc(lost, func(uid uint32, _ string) bool { return lostToo[uid] != "" })
	unrepaired, err := p.repairAtTarget(ctx, f.Name, lost)
	if err != nil {
		return 0, len(lost), err
	}
	return len(lost) - len(unrepaired), len(unrepaired), nil
}

func (p *Pair) repairAtTarget(ctx context.Context, name mbox.Name, lost LostFiles) (left []uint32, _ error) {
	if err := p.unstage(ctx); err != nil { // Repair would do that behind this Pair's back
		return nil, err
	}
	return (&Pair{Source: p.Target, Target: p.Source, TempDir: p.TempDir}).Repair(ctx, name, lost, nil)
}
