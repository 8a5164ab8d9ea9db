package relay

import (
	"context"
	"fmt"

	"murder/cluster/consensus/lineage"
	"murder/internal/csync"
	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
)

// keepSubscriptions takes a command that the replica has accepted, before sync_client learns that.
//
// Cyrus ends the rename of a user with the deletion of the old name (imapd.c, cmd_rename). From 3.6 on, that name still leads to
// the user's subscriptions (mboxname.c, mboxname_conf_getpath), which the replica then removes (sync_support.c, sync_apply_unuser).
func (c *session) keepSubscriptions(r csync.Request) {
	if removesUser := r.Kind == cyrusadmin.BarrierEnd && !isBarrier(r); !removesUser {
		return
	}

	ns := c.admin.Namespace()
	_, _ = c.host.Barrier(c.ctx) // without a leader, the relay is about to stop
	life := lineage.Read(c.host.State(), 0).Last[ns.Inbox(mbox.UserID(r.User))]
	if life == nil || !life.Name.IsInbox() {
		return
	}

	user, _ := ns.Owner(life.Name)
	err := c.withPair(func(ctx context.Context, backend, replica *cyrusadmin.Client) error {
		return cyrusadmin.CopySettings(ctx, backend, replica, []cyrusadmin.Scope{{User: user, HasInbox: true}})
	})
	if err != nil { // replication must not depend on imapd, and the leader's comparison copies them too
		c.host.Log.Warn("cannot restore a renamed user's subscriptions", "backend", c.backend, "user", user, "err", err)
		_ = c.cfg.Doubt(context.WithoutCancel(c.ctx), c.backend, fmt.Sprintf("its replica may lack the subscriptions of %s: %v", user, err))
	}
}
