package cyrussync

import (
	"context"
	"io"
	"slices"

	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
)

// A Rescue skips the messages that the user has at the target, or has deleted there. A deletion that was made at the source
// does not count: it may be one half of a move whose other half the target lacks.

// deletedLast returns the folders in the order that learnFor needs.
func deletedLast(ns mbox.Namespace, folders []cyrusadmin.Folder) []cyrusadmin.Folder {
	var live, deleted []cyrusadmin.Folder
	for _, f := range folders {
		if ns.IsDeleted(f.Name) {
			deleted = append(deleted, f)
		} else {
			live = append(live, f)
		}
	}
	return slices.Concat(live, deleted)
}

// learnFor adds to known all that counts for the late messages of a folder.
func (r *rescue) learnFor(ctx context.Context, late cyrusadmin.Folder) (err error) {
	r.unread, err = r.learn(ctx, r.Target, r.unread, late, func(f cyrusadmin.Folder, record cyrusadmin.Record) bool {
		// After TakeOver's gap, the target's own changes have mod-sequences that the source has not reached.
		_, gap := r.had[f.UniqueID]
		counts := !gap || !record.Expunged() || record.ModSeq > r.hereByID[f.UniqueID].ModSeq
		r.noteArrival(f, record, counts)
		return counts
	})
	if err != nil {
		return err
	}
	// The target may have purged these since. One whose expunge was replicated had left it before the failover.
	r.unreadHere = slices.DeleteFunc(r.unreadHere, func(f cyrusadmin.Folder) bool { return r.had[f.UniqueID].uid == 0 })
	r.unreadHere, err = r.learn(ctx, r.Source, r.unreadHere, late, func(f cyrusadmin.Folder, record cyrusadmin.Record) bool {
		had := r.had[f.UniqueID]
		return record.UID <= had.uid && (!record.Expunged() || record.ModSeq > had.modSeq)
	})
	return err
}

// learn remembers those messages of the folders that count, and returns the folders that it has not read yet.
func (r *rescue) learn(ctx context.Context, c *cyrusadmin.Client, folders []cyrusadmin.Folder, late cyrusadmin.Folder,
	counts func(cyrusadmin.Folder, cyrusadmin.Record) bool) (unread []cyrusadmin.Folder, err error) {
	ns := c.Namespace()
	for _, f := range folders {
		if here, ok := r.hereByID[f.UniqueID]; ns.IsDeleted(f.Name) && (!ok || ns.IsDeleted(here.Name)) && !ns.IsDeleted(late.Name) {
			unread = append(unread, f)
			continue
		}
		list, err := r.dump(ctx, c, f.Name)
		if err != nil {
			return nil, err
		}
		// A power cut may have destroyed what an earlier Rescue has appended.
		had, noted := r.had[f.UniqueID]
		lost, err := fileless(ctx, c, list, func(record cyrusadmin.Record) bool {
			return c == r.Target && !r.dryRun && r.failedOver > 0 && (!noted || record.UID > had.uid) && record.Updated().Unix() >= r.failedOver
		})
		if err == nil {
			err = eachRecord(list, func(record cyrusadmin.Record) error {
				if lost[record.UID] != "" || !counts(f, record) {
					return nil
				}
				return r.remember(record)
			})
		}
		if list.Close(); err != nil {
			return nil, err
		}
	}
	return unread, nil
}

func (r *rescue) remember(record cyrusadmin.Record) error {
	_, err := io.WriteString(r.known, record.GUID+"\n")
	return err
}
