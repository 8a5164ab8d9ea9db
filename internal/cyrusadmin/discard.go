package cyrusadmin

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"murder/internal/imapclient"
	"murder/internal/mbox"
)

// neverExpires is the time in a deleted mailbox's name that keeps cyr_expire away from it for longest.
const neverExpires = "7FFFFFFF"

// RemoveUnreplicated deletes a folder without telling the map, and so that a sync_client that replays the backend's log
// later does not delete it from the replica. A user's inbox must be removed before their other folders.
//
// Cyrus logs every deletion that arrives on the IMAP port, even a local one (only sync_server calls sync_log_suppress), and no
// command shows or clears that log. But the replay of a deletion needs a tombstone (sync_support.c, do_unmailbox), and a
// name in the deleted hierarchy leaves none (mboxlist.c, mboxlist_deletemailbox). So the folder is renamed to such a name
// first. The replay of that does nothing once both names are gone (find_reserve_all). The tombstone of the first name counts
// only when the whole user is replicated, which needs the inbox (sync_do_user), or in 3.12 if the unique ID leads to it.
//
// Both commands are sent at once, so a coordinator cannot fail between them. A replay that falls between them renames the
// replica's folder, and deletes nothing.
func (c *Client) RemoveUnreplicated(ctx context.Context, f Folder) error {
	var commands []string
	hidden := f.Name
	if !c.ns.IsDeleted(f.Name) {
		hidden = c.deletedName(f.Name)
		commands = append(commands,
			fmt.Sprintf("SYNCAPPLY LOCAL_RENAME %%(OLDMBOXNAME %s NEWMBOXNAME %s PARTITION %s)", quote(f.Name), quote(hidden), quote(f.Partition)))
	}
	err := c.applyAll(ctx, append(commands, fmt.Sprintf("SYNCAPPLY LOCAL_UNMAILBOX %s", quote(hidden)))...)
	if err == nil {
		err = c.releaseID(ctx, f.UniqueID)
	}
	if err != nil {
		return fmt.Errorf("deleting %s: %w", f.Name, err)
	}
	return nil
}

// releaseID lets the backend become a replica of a folder that it has removed. Cyrus 3.6.1 keeps the unique ID in use
// (mboxlist.c, mboxlist_update_entry), and a tombstone frees it. Neither command is logged.
//
// 3.12 frees the ID itself. There a crash between the two commands would make any replay delete the replica's folder
// (sync_support.c, do_folders), so a release that may be as new is left alone.
func (c *Client) releaseID(ctx context.Context, id string) error {
	v, err := c.Version(ctx)
	if err != nil || !v.OlderSeries(Version{3, 12}) || v.OlderSeries(Version{3, 6}) {
		return err
	}
	tombstone := quote(c.deletedName(mbox.Name(id)))
	return c.applyAll(ctx,
		fmt.Sprintf("SYNCAPPLY LOCAL_MAILBOX %%(UNIQUEID %s MBOXNAME %s MBOXTYPE d HIGHESTMODSEQ 1)", quote(id), tombstone),
		fmt.Sprintf("SYNCAPPLY LOCAL_UNMAILBOX %s", tombstone))
}

// deletedName is like Cyrus's mboxname_todeleted.
func (c *Client) deletedName(name mbox.Name) mbox.Name {
	_, local := name.Split()
	return name[:len(name)-len(local)] + mbox.Name(cmp.Or(c.ns.Deleted, "DELETED")) + "." + local + "." + neverExpires
}

// applyAll sends commands in one write, and returns the first refusal.
func (c *Client) applyAll(ctx context.Context, commands ...string) error {
	return c.conn.Pipeline(ctx, slices.Values(commands), syncTimeout, func(_ int, _ []string, refusal *imapclient.StatusError) error {
		if refusal != nil {
			return refusal
		}
		return nil
	})
}
