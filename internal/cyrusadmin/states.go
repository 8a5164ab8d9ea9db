package cyrusadmin

import (
	"context"

	"murder/internal/mbox"
)

// States returns the state of those named mailboxes that the backend has. Without names it only tests the connection.
func (c *Client) States(ctx context.Context, names []mbox.Name) ([]Folder, error) {
	if len(names) == 0 {
		_, err := c.conn.RunContext(ctx, "NOOP")
		return nil, err
	}
	return c.folders(ctx, names)
}
