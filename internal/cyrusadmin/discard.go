package cyrusadmin

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"murder/internal/imapclient"
	"murder/internal/imapwire"
	"murder/internal/mbox"
)

// Only cyrussync/delete.go may call the methods of this file that delete: it has the safety rules.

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
		hidden = c.HiddenName(f.Name)
		commands = append(commands,
			fmt.Sprintf("SYNCAPPLY LOCAL_RENAME %%(OLDMBOXNAME %s NEWMBOXNAME %s PARTITION %s)", quote(f.Name), quote(hidden), quote(f.Partition)))
	} else if !c.HasSieveFolders() {
		// Cyrus 3.2 replays a deletion without a tombstone too (sync_client.c, do_unmailbox). See ReplaysPurge.
		other := c.HiddenName(f.Name)
		if err := c.LocalRename(ctx, f, other); err == nil {
			hidden = other
		} else if !c.HasConversations() && !errors.Is(err, ErrNoMailbox) {
			return fmt.Errorf("renaming %s, so that no replica repeats its deletion: %w", f.Name, err)
		}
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

// ReplaysPurge reports whether a sync_client would repeat RemoveUnreplicated of a deleted folder. Before 3.4 only a rename
// prevents that, and with conversations Cyrus renames no deleted folder (mailbox.c, mailbox_rename_copy).
func (c *Client) ReplaysPurge(ctx context.Context) (bool, error) {
	if c.HasSieveFolders() || !c.HasConversations() {
		return false, nil
	}
	v, err := c.Version(ctx)
	return slices.Compare(v[:], []int{3, 4}) < 0, err
}

// releaseID lets the backend become a replica of a folder that it has removed. Cyrus 3.6.1 keeps the unique ID in use
// (mboxlist.c, mboxlist_update_entry), and a tombstone frees it. Neither command is logged.
//
// 3.12 frees the ID itself. There a crash between the two commands would make any replay delete the replica's folder
// (sync_support.c, do_folders), so a release that may be as new is left alone.
func (c *Client) releaseID(ctx context.Context, id string) error {
	v, err := c.Version(ctx)
	if err != nil || !keepsPurgedIDs(v) {
		return err
	}
	return c.applyAll(ctx, c.addTombstone(id), fmt.Sprintf("SYNCAPPLY LOCAL_UNMAILBOX %s", quote(c.HiddenName(mbox.Name(id)))))
}

// keepsPurgedIDs includes the releases after the fix in 3.6.2, because an upgraded server can still have such IDs.
func keepsPurgedIDs(v Version) bool {
	return v.OlderSeries(Version{3, 12}) && !v.OlderSeries(Version{3, 6})
}

// ReleasePurgedID is for a server that has refused a folder with IMAP_MAILBOX_MOVED. If cyr_expire has purged its deleted copy
// there, the unique ID is still in use, as in releaseID. Nothing changes while a mailbox has that name or ID.
func (c *Client) ReleasePurgedID(ctx context.Context, f Folder) (released bool, err error) {
	v, err := c.Version(ctx)
	if err != nil || !keepsPurgedIDs(v) {
		return false, err
	}
	if taken, err := c.opensNameOrID(ctx, f); err != nil || taken {
		return false, err
	}

	listed := false // unlike a state, also if the mailbox cannot be opened
	err = c.IDsAndValidity(ctx, func(_ mbox.Extern, id string, _ uint32) { listed = listed || id == f.UniqueID })
	if err != nil || listed {
		return false, err
	}
	if taken, err := c.opensNameOrID(ctx, f); err != nil || taken { // the listing has taken a while
		return false, err
	}

	err = c.releaseID(ctx, f.UniqueID)
	return err == nil, err
}

func (c *Client) opensNameOrID(ctx context.Context, f Folder) (bool, error) {
	found, err := c.States(ctx, []mbox.Name{f.Name})
	if err == nil && len(found) == 0 {
		found, err = c.FoldersByID(ctx, []string{f.UniqueID})
	}
	return len(found) > 0, err
}

// addTombstone returns the command that records a unique ID as deleted, under the ID's HiddenName.
func (c *Client) addTombstone(id string) string {
	return recordCommand(c.HiddenName(mbox.Name(id)), id, "d")
}

// recordCommand stores a record that has no mailbox. The letters are those of Cyrus's mboxlist_string_to_mbtype.
func recordCommand(name mbox.Name, id, letters string) string {
	return fmt.Sprintf("SYNCAPPLY LOCAL_MAILBOX %%(UNIQUEID %s MBOXNAME %s MBOXTYPE %s HIGHESTMODSEQ 1)", quote(id), quote(name), letters)
}

// HiddenName is the name that RemoveUnreplicated gives a folder.
func (c *Client) HiddenName(name mbox.Name) mbox.Name {
	return safeDeletedName(c.ns, name, neverExpires)
}

// applyAll sends commands in one write, and returns the first refusal.
func (c *Client) applyAll(ctx context.Context, commands ...string) error {
	if err := c.checkGuard(); err != nil {
		return err
	}

	return c.conn.Pipeline(ctx, slices.Values(commands), syncTimeout, func(_ int, _ []string, refusal *imapclient.StatusError) error {
		if refusal != nil {
			return refusal
		}
		return nil
	})
}

// LocalRemove deletes a mailbox at once, without telling the map. Replication repeats that. One that does not exist is no error.
//
// Cyrus 3.12 leaves a tombstone without the unique ID (mboxlist.c, mboxlist_deletemailbox). For a shared mailbox, sync_client
// then fails permanently (sync_support.c, do_folders and do_mailboxes). So a second tombstone gets that ID, under a name that
// is never reused.
func (c *Client) LocalRemove(ctx context.Context, f Folder) error {
	v, err := c.Version(ctx)
	if err != nil {
		return err
	}

	commands := []string{fmt.Sprintf("SYNCAPPLY LOCAL_UNMAILBOX %s", quote(f.Name))}
	if c.HasSieveFolders() && !v.OlderSeries(Version{3, 12}) {
		commands = append(commands, c.addTombstone(f.UniqueID))
	}
	return c.conn.Pipeline(ctx, slices.Values(commands), syncTimeout, func(_ int, _ []string, refusal *imapclient.StatusError) error {
		if refusal == nil {
			return nil
		}
		return ignoreMissing(syncError(refusal))
	})
}

// RemoveInUse deletes a mailbox as a client would, so delete_mode applies and replication repeats it. An inbox takes the
// user's folders with it. Even an administrator needs the right x for that (mboxlist.c, mboxlist_deletemailbox).
func (c *Client) RemoveInUse(ctx context.Context, f Folder) error {
	c.NoteChange(ctx, mbox.ChangeMailbox, f.Name)
	ext, err := c.external(f.Name)
	if err != nil {
		return err
	}
	name := imapwire.Astring(string(ext))
	if !f.ACL.RightsOf(mbox.UserID(c.authname), nil).Has(mbox.DeleteMbox) {
		if _, err := c.conn.RunContext(ctx, fmt.Sprintf("SETACL %s %s +x", name, imapwire.Astring(c.authname))); err != nil {
			return err
		}
	}
	return c.changeTree(ctx, "DELETE "+name)
}

// LocalRemoveUser deletes a user's folders, and their subscriptions, seen state, quota and scripts, without telling the map.
// Only Cyrus 3.2 includes deleted folders (sync_support.c, sync_apply_unuser). It ends the user's sessions on the backend.
func (c *Client) LocalRemoveUser(ctx context.Context, user mbox.UserID) error {
	return c.sync(ctx, syncCommand("SYNCAPPLY LOCAL_UNUSER %s", quote(user)), nil)
}

// RemoveUserFiles is LocalRemoveUser for an inbox that does not exist. From 3.6 on, Cyrus finds a user's files through the record
// of the inbox, and ignores a tombstone unless it has the storage layout of 3.4 (sync_support.c, sync_apply_unuser; user.c,
// user_deletedata). So this overwrites that record: with a placeholder for the files under a unique ID, or else with such a
// tombstone for those under the name. A tombstone with the ID remains.
func (c *Client) RemoveUserFiles(ctx context.Context, inbox mbox.Name, id string, byID bool) error {
	user, _ := c.ns.Owner(inbox)
	if !c.HasSieveFolders() {
		return c.LocalRemoveUser(ctx, user)
	}

	remove := fmt.Sprintf("SYNCAPPLY LOCAL_UNUSER %s", quote(user))
	if byID {
		return c.applyAll(ctx, recordCommand(inbox, id, "i"), remove, recordCommand(inbox, id, "d"))
	}
	return c.applyAll(ctx, recordCommand(inbox, id, "dl"), remove)
}

// A barrier ends with the deletion of a user who cannot exist: Cyrus allows no ";" in the name of a mailbox (mboxname.c, GOODCHARS,
// 3.2 to 3.12). sync_client replicates that as BarrierEnd.
const (
	BarrierUser = "murder-end;"
	BarrierEnd  = "APPLY UNUSER"
	// BarrierEntry is its line in a sync log.
	BarrierEntry = "UNUSER " + BarrierUser
	endBarrier   = `SYNCAPPLY LOCAL_UNUSER "` + BarrierUser + `"`
)
