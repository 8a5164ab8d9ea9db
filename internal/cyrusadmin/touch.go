package cyrusadmin

import (
	"context"

	"murder/internal/imapclient"
	"murder/internal/imapwire"
	"murder/internal/mbox"
)

// Touch makes the backend replicate mailboxes, by removing a right that nobody has. It skips those that the backend refuses.
//
// Cyrus: mboxlist_setacl logs the mailbox even if its ACL stays the same. Where the replica is ahead, sync_client then copies
// the replica's changes back (sync_support.c, mailbox_full_update).
func (c *Client) Touch(ctx context.Context, names []mbox.Name) error {
	commands := func(yield func(string) bool) {
		for _, name := range names {
			if !yield(string(imapwire.AppendString([]byte("DELETEACL "), Naming{c.ns}.External(name))) + " murder-no-such-user") {
				return
			}
		}
	}
	return c.conn.Pipeline(ctx, commands, idleTimeout, func(int, []string, *imapclient.StatusError) error { return nil })
}
