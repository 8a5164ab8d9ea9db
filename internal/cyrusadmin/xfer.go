package cyrusadmin

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"murder/internal/imapclient"
	"murder/internal/imapwire"
	"murder/internal/mbox"
)

// XferCommand returns the command, without tag and line end, that moves a mailbox to another backend. The partition of
// to may be empty, and must otherwise be an atom.
func XferCommand(name mbox.Extern, to mbox.Location) string {
	cmd := imapwire.AppendString([]byte("XFER "), name)
	cmd = imapwire.AppendString(append(cmd, ' '), to.Server())
	if partition := to.Partition(); partition != "" {
		cmd = append(append(cmd, ' '), partition...)
	}
	return string(cmd)
}

// Xfer moves a shared mailbox, or the user whose INBOX is given, to another backend. It takes as long as the copy.
//
// Ending ctx closes the connection but does not stop the transfer. Cyrus can also report success without having moved
// anything, so confirm the result in the map.
func (c *Client) Xfer(ctx context.Context, name mbox.Name, to mbox.Location) error {
	ext, err := c.external(name)
	if err != nil {
		return err
	}
	if strings.ContainsAny(string(ext), "*%") {
		return fmt.Errorf("cannot move %s: XFER would take the name for a pattern and move other mailboxes too", name)
	}
	if err := checkPartition(to.Partition()); err != nil {
		return err
	}
	untagged, err := c.conn.RunContext(ctx, XferCommand(ext, to))
	var refused *imapclient.StatusError
	if err != nil && !errors.As(err, &refused) {
		return err
	}
	// Cyrus: imapd.c, cmd_xfer, reports the failure of each user or mailbox in an untagged response, with the cause.
	for _, line := range untagged {
		if strings.HasPrefix(line, "* NO USER ") || strings.HasPrefix(line, "* NO MAILBOX ") {
			return &imapclient.StatusError{Status: imapwire.No, Text: strings.TrimPrefix(line, "* NO ")}
		}
	}
	return err
}
