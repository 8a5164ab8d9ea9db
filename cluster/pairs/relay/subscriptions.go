package relay

import (
	"context"
	"fmt"

	"murder/cluster/consensus/lineage"
	"murder/internal/csync"
	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
)

// Cyrus ends the rename of a user with the deletion of the old name (imapd.c, cmd_rename). From 3.6 on, that name still leads to
// the user's subscriptions (mboxname.c, mboxname_conf_getpath), which the replica then removes (sync_support.c, sync_apply_unuser).
// The relay puts them back. That must not need the backend, which may fail just then.

// savedSubscriptions are those of a renamed user on the replica.
type savedSubscriptions struct {
	user  mbox.UserID
	names []mbox.Name
	err   error // of reading them
}

func removesUser(r csync.Request) bool { return r.Kind == cyrusadmin.BarrierEnd && !isBarrier(r) }

// saveSubscriptions takes a command before it is forwarded.
func (c *session) saveSubscriptions(r csync.Request) {
	if !removesUser(r) {
		return
	}

	ns := c.admin.Namespace()
	_, _ = c.host.Barrier(c.ctx) // without a leader, the relay is about to stop
	life := lineage.Read(c.host.State(), 0).Last[ns.Inbox(mbox.UserID(r.User))]
	if life == nil || !life.Name.IsInbox() {
		return
	}

	saved := &savedSubscriptions{}
	saved.user, _ = ns.Owner(life.Name)
	saved.err = c.query(c.ctx, c.replica, func(ctx context.Context, replica *cyrusadmin.Client) (err error) {
		saved.names, err = replica.Subscriptions(ctx, saved.user)
		return err
	})
	c.subscriptions.Store(saved)
}

// restoreSubscriptions follows the removal of a user, before sync_client learns its result. It also follows a session, which may
// have ended without that result.
func (c *session) restoreSubscriptions() {
	saved := c.subscriptions.Swap(nil)
	if saved == nil {
		return
	}

	// The backend's are better, because the user may have changed them meanwhile.
	ctx, unrestored := context.WithoutCancel(c.ctx), c.subscribe(saved)
	err := c.withPair(func(ctx context.Context, backend, replica *cyrusadmin.Client) error {
		return cyrusadmin.CopySettings(ctx, backend, replica, []cyrusadmin.Scope{{User: saved.user, HasInbox: true}})
	})
	if err != nil && unrestored != nil { // replication must not depend on imapd, and the leader's comparison copies them too
		c.host.Log.Warn("cannot restore a renamed user's subscriptions", "backend", c.backend, "user", saved.user, "err", unrestored)
		_ = c.cfg.Doubt(ctx, c.backend, fmt.Sprintf("its replica may lack the subscriptions of %s: %v", saved.user, unrestored))
	}
}

// subscribe outlasts the session. It adds only what the replica had a moment ago, so it needs no lease.
func (c *session) subscribe(saved *savedSubscriptions) error {
	if saved.err != nil || len(saved.names) == 0 {
		return saved.err
	}

	return c.query(context.WithoutCancel(c.ctx), c.replica, func(ctx context.Context, replica *cyrusadmin.Client) error {
		for _, name := range saved.names {
			if err := replica.Subscribe(ctx, saved.user, name, true); err != nil {
				return err
			}
		}
		return nil
	})
}
