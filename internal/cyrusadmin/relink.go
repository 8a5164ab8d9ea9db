package cyrusadmin

import (
	"bytes"
	"context"
	"slices"

	"murder/internal/mbox"
)

// RelinkScript makes a server run the script that replication has marked as active, and no other.
//
// Cyrus: a replica applies flags in UID order. If a user returns to an older script, it links that one, and then removes the link
// for the newer one (mailbox.c, mailbox_update_sieve). lmtpd reads only the link (lmtp_sieve.c, sieve_find_script). Clearing and
// setting the flag in one command restores it and leaves the mailbox as it was. The command is refused if the mailbox has changed
// since it was read (sync_support.c, sync_apply_mailbox and sync_mailbox_compare_update).
//
// A replica also keeps the link if the script was both replaced and deactivated. Setting and clearing any script's flag removes it.
func (c *Client) RelinkScript(ctx context.Context, name mbox.Name) error {
	var dump bytes.Buffer
	if err := c.Dump(ctx, name, &dump); err != nil {
		return err
	}
	scripts, err := NewFolderReader(&dump)
	if err != nil {
		return err
	}

	script, err := activeOrLast(scripts)
	if err != nil || script.UID == 0 {
		return err
	}

	toggled := script
	switch active := slices.Contains(script.Flags, activeFlag); {
	case active && script.UID < scripts.Folder.LastUID:
		toggled.Flags = nil
	case !active && script.UID > 1:
		toggled.Flags = []string{activeFlag}
	default:
		return nil
	}
	return c.Apply(ctx, scripts.Folder, []Record{toggled, script})
}

// ReindexScripts rewrites the records of a #sieve mailbox unchanged, so that ManageSieve finds its scripts again. Purging a deleted
// #sieve empties the index of the user who has that name now (mailbox.c, mailbox_delete_sieve; sieve_db.c, sievedb_delmbox).
func (c *Client) ReindexScripts(ctx context.Context, name mbox.Name) error {
	var scripts []Record
	f, err := c.EachRecord(ctx, name, func(r Record) {
		if !r.Expunged() {
			scripts = append(scripts, r)
		}
	})
	if err != nil || len(scripts) == 0 {
		return ignoreMissing(err)
	}
	return c.Apply(ctx, f, scripts)
}

const activeFlag = `\Flagged`

// activeOrLast returns a record without a UID if there is no script.
func activeOrLast(scripts *FolderReader) (script Record, _ error) {
	for !slices.Contains(script.Flags, activeFlag) {
		r, err := scripts.Next()
		if err != nil || r.UID == 0 {
			return script, err
		}
		if !r.Expunged() {
			script = r
		}
	}
	return script, nil
}
