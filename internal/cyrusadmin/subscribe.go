package cyrusadmin

import (
	"context"

	"murder/internal/mbox"
)

// Subscribe adds a subscription, or removes it. Neither the user nor the mailbox need exist. Cyrus: sync_support.c,
// sync_apply_changesub.
func (c *Client) Subscribe(ctx context.Context, user mbox.UserID, name mbox.Name, add bool) error {
	c.NoteChange(ctx, mbox.ChangeUser, c.ns.Inbox(user))
	verb := "UNSUB"
	if add {
		verb = "SUB"
	}
	return c.sync(ctx, syncCommand("SYNCAPPLY %s %%(USERID %s MBOXNAME %s)", verb, quote(user), quote(name)), nil)
}

// Subscriptions returns a user's subscriptions. Unlike Meta it does not look for scripts.
func (c *Client) Subscriptions(ctx context.Context, user mbox.UserID) (names []mbox.Name, err error) {
	if err := c.enableSieveFolders(ctx); err != nil { // see SeenBy
		return nil, err
	}
	err = c.sync(ctx, syncCommand("SYNCGET META %s", quote(user)), func(kind string, d *dlist) error {
		if kind != "LSUB" {
			return nil
		}
		return d.list(func() error {
			name, err := d.text()
			names = append(names, mbox.Name(name))
			return err
		})
	})
	return names, err
}
