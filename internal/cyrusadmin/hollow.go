package cyrusadmin

import (
	"context"
	"crypto/rand"
	"errors"
	"strings"

	"murder/internal/imapclient"
	"murder/internal/mbox"
)

// NamesBelow lists the names below a mailbox without opening them. It may include some that do not exist.
func (c *Client) NamesBelow(ctx context.Context, parent mbox.Name) ([]mbox.Name, error) {
	return c.listBelow(ctx, parent)
}

// Unreadable reports whether opening a mailbox fails with an I/O error, as it does if its files are missing.
func (c *Client) Unreadable(ctx context.Context, name mbox.Name) (bool, error) {
	_, err := c.TryOpen(ctx, name)
	var refusal *imapclient.StatusError
	if errors.As(err, &refusal) {
		return strings.Contains(refusal.Error(), "System I/O error"), nil
	}
	return false, err
}

// RemoveRecord replaces a record in the server's mailbox list with a tombstone. It changes neither the spool nor the map
// (sync_support.c, sync_apply_mailbox). The tombstone gets a new unique ID, which matches no folder of a replica.
func (c *Client) RemoveRecord(ctx context.Context, name mbox.Name) error {
	id := strings.ToLower(rand.Text())
	return c.sync(ctx, syncCommand("SYNCAPPLY LOCAL_MAILBOX %%(UNIQUEID %s MBOXNAME %s MBOXTYPE d HIGHESTMODSEQ 1)", id, quote(name)), nil)
}
