package cyrusadmin

import (
	"context"

	"murder/internal/imapwire"
	"murder/internal/mbox"
)

// Rename renames a mailbox as a client would, so the backend updates the map. Cyrus refuses a name that exists.
func (c *Client) Rename(ctx context.Context, from, to mbox.Name) error {
	command := "RENAME"
	for _, name := range []mbox.Name{from, to} {
		ext, err := c.external(name)
		if err != nil {
			return err
		}
		command += " " + imapwire.Astring(string(ext))
	}
	_, err := c.conn.RunContext(ctx, command)
	return err
}
