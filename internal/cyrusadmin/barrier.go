package cyrusadmin

import (
	"context"
	"errors"
	"fmt"

	"murder/internal/imapclient"
	"murder/internal/mbox"
)

// ErrNoBarriers means that a server's release does not log the deletion of BarrierUser (user.c, user_deletedata, 3.2).
var ErrNoBarriers = errors.New("synchronous replication needs Cyrus 3.4 or later")

// CheckBarrierRelease returns ErrNoBarriers if the server is known to be too old.
func (c *Client) CheckBarrierRelease(ctx context.Context) error {
	v, err := c.Version(ctx)
	if err == nil && v.OlderSeries(Version{3, 4}) {
		return fmt.Errorf("%w, but %s has %v", ErrNoBarriers, c.conn.Server, v)
	}
	return err
}

// CheckBarrierUser fails if BarrierUser has mailboxes, as it could on a patched Cyrus, or if Cyrus would not log its deletion.
func (c *Client) CheckBarrierUser(ctx context.Context) error {
	if err := c.CheckBarrierRelease(ctx); err != nil {
		return err
	}

	folders, err := c.FoldersAsXfer(ctx, BarrierUser)
	if err == nil && len(folders) > 0 {
		return fmt.Errorf("the user name %q is reserved for synchronous replication: rename %s", BarrierUser, folders[0].Name)
	}
	return err
}

// LogBarrier adds two entries to the sync log, and changes nothing else: it removes a subscription that does not exist, and then
// BarrierUser. Cyrus logs the first only if the user has had a subscription (mboxlist.c, mboxlist_changesub).
func (c *Client) LogBarrier(ctx context.Context, user mbox.UserID, name mbox.Name) error {
	return c.applyAll(ctx, fmt.Sprintf("SYNCAPPLY UNSUB %%(USERID %s MBOXNAME %s)", quote(user), quote(name)), endBarrier)
}

// AwaitSharedRenames returns when any rename of a shared mailbox that was in progress has ended. It renames a mailbox that cannot
// exist: Cyrus locks all shared names before it looks one up (imapd.c, cmd_rename).
func (c *Client) AwaitSharedRenames(ctx context.Context) error {
	_, err := c.conn.RunContext(ctx, `RENAME "murder-wait;" "murder-wait;"`)
	if _, refused := errors.AsType[*imapclient.StatusError](err); refused {
		return nil
	}
	return err
}
