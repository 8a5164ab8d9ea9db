package cyrusadmin

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"murder/internal/mbox"
)

// restoreAttempts limits the appends to a folder that keeps changing.
const restoreAttempts = 100

// Restore appends staged messages with their flags and dates, under new UIDs. It creates the mailbox, also in the map, if
// there is none. Unlike APPEND it ignores the ACL and the quota. The messages get a mod-sequence above those of the owner's
// folders in account, because JMAP clients keep one for all of them.
func (c *Client) Restore(ctx context.Context, name mbox.Name, partition string, acl mbox.ACL, records []Record, account []mbox.Name) error {
	version, err := c.Version(ctx)
	if err != nil {
		return err
	}
	if version.OlderSeries(Version{3, 12}) || !c.CanReappend() || len(records) == 0 {
		return c.syncRestore(ctx, name, partition, acl, records)
	}

	// Cyrus 3.12 raises no mod-sequence for SYNCRESTORE (sync_support.c, sync_restore_mailbox, sets silentchanges), so
	// CONDSTORE clients would miss the messages. There it only creates the mailbox.
	if err := c.syncRestore(ctx, name, partition, acl, nil); err != nil {
		return err
	}
	others, err := c.States(ctx, account)
	if err != nil {
		return err
	}
	var modSeq uint64
	for _, f := range others {
		modSeq = max(modSeq, f.ModSeq)
	}

	for range restoreAttempts {
		f, err := c.Folder(ctx, name)
		if err != nil {
			return err
		}
		if f.Partition != partition { // Cyrus would not find the staged files, and abort (sync_apply_mailbox)
			break
		}
		if err := c.appendIfUnchanged(ctx, f, records, max(modSeq, f.ModSeq)+1, time.Now()); !errors.Is(err, ErrChanged) {
			return err
		}
	}
	return ErrChanged
}

func (c *Client) syncRestore(ctx context.Context, name mbox.Name, partition string, acl mbox.ACL, records []Record) error {
	records = slices.Clone(records)
	for i := range records {
		records[i].annotations = nil // they hold mod-sequences of the other mailbox
	}
	text := fmt.Appendf(nil, "SYNCRESTORE MAILBOX %%(MBOXNAME %s PARTITION %s ACL %s OPTIONS P", quote(name), quote(partition), quote(acl))
	return c.sync(ctx, rawCommand(append(appendRecords(text, records), ')')), nil)
}
