package cyrusadmin

import (
	"context"
	"errors"
	"strings"

	"murder/internal/imapclient"
	"murder/internal/imapwire"
	"murder/internal/mbox"
)

// ReadOnly reports whether the backend has readonly: yes, which blocks users but not replication. It changes nothing.
//
// Cyrus: imapd.c, cmdloop, tests the option before it looks for the mailbox.
func (c *Client) ReadOnly(ctx context.Context) (bool, error) {
	_, err := c.conn.RunContext(ctx, "DELETEACL murder-no-such-mailbox murder-no-such-user")
	if refusal, ok := errors.AsType[*imapclient.StatusError](err); ok {
		return strings.Contains(refusal.Text, "read-only access"), nil // imap_err.et, IMAP_CONNECTION_READONLY
	}
	return false, err
}

// LocalCreate creates a mailbox as an ordinary command does, but without telling the map. The caller ends with EndProcess.
func (c *Client) LocalCreate(ctx context.Context, name mbox.Name) error {
	ext, err := c.external(name)
	if err != nil {
		return err
	}
	_, err = c.conn.RunContext(ctx, "LOCALCREATE "+imapwire.Astring(string(ext))+c.WithNewID())
	return err
}

// DeactivateScript leaves a user without an active script.
func (c *Client) DeactivateScript(ctx context.Context, user mbox.UserID) error {
	return ignoreMissing(c.sync(ctx, syncCommand("SYNCAPPLY UNACTIVATE_SIEVE %%(USERID %s)", quote(user)), nil))
}
