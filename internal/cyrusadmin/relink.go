package cyrusadmin

import (
	"bytes"
	"context"
	"slices"

	"murder/internal/mbox"
)

// RelinkScript makes a server run the script that replication has marked as active.
//
// Cyrus: a replica applies flags in UID order. If a user returns to an older script, it links that one, and then removes the link
// for the newer one (mailbox.c, mailbox_update_sieve). lmtpd reads only the link (lmtp_sieve.c, sieve_find_script). Clearing and
// setting the flag in one command restores it and leaves the mailbox as it was. The command is refused if the mailbox has changed
// since it was read (sync_support.c, sync_apply_mailbox and sync_mailbox_compare_update).
func (c *Client) RelinkScript(ctx context.Context, name mbox.Name) error {
	var dump bytes.Buffer
	if err := c.Dump(ctx, name, &dump); err != nil {
		return err
	}
	scripts, err := NewFolderReader(&dump)
	if err != nil {
		return err
	}
	for {
		r, err := scripts.Next()
		if err != nil || r.UID == 0 {
			return err
		}
		if !r.Expunged() && slices.Contains(r.Flags, `\Flagged`) && r.UID < scripts.Folder.LastUID {
			inactive := r
			inactive.Flags = nil
			return c.Apply(ctx, scripts.Folder, []Record{inactive, r})
		}
	}
}
