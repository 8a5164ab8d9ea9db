package cyrusadmin

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"murder/internal/imapclient"
	"murder/internal/imapwire"
	"murder/internal/mbox"
)

// Rename renames a mailbox as a client would, so the backend updates the map. Cyrus refuses a name that exists.
func (c *Client) Rename(ctx context.Context, from, to mbox.Name) error {
	c.NoteChange(ctx, mbox.ChangeMailbox, from)
	c.NoteChange(ctx, "", to) // as mail, because a replica that is newer than a deletion has no copy to rename
	if len(from) == SafeNameLen && !c.ns.IsDeleted(from) {
		return c.renameLongest(ctx, from, to)
	}

	command := "RENAME"
	for _, name := range []mbox.Name{from, to} {
		ext, err := c.external(name)
		if err != nil {
			return err
		}
		command += " " + imapwire.Astring(string(ext))
	}
	return c.changeTree(ctx, command)
}

// treeTimeout is long because Cyrus sends nothing until it has renamed or deleted every folder.
const treeTimeout = time.Hour

// changeTree runs a command that covers a mailbox and its folders. Cyrus responds with OK even if it could not delete some of
// them (imapd.c, delmbox).
func (c *Client) changeTree(ctx context.Context, command string) error {
	var refused error // returning it from the handler would close the connection
	err := c.conn.Pipeline(ctx, slices.Values([]string{command}), treeTimeout, func(_ int, untagged []string, refusal *imapclient.StatusError) error {
		if refusal != nil {
			refused = refusal
		}
		for _, line := range untagged {
			if strings.HasPrefix(line, "* NO delete ") || strings.HasPrefix(line, "* NO rename ") {
				refused = &imapclient.StatusError{Status: imapwire.No, Text: "only partly done: " + strings.TrimPrefix(line, "* NO ")}
			}
		}
		return nil
	})
	return cmp.Or(err, refused)
}
