package relay

import (
	"context"

	"murder/internal/csync"
	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
)

// removesKeptQuota reports whether a command removes a quota root that the backend still has. A rename leaves the root behind, and a
// copy of the whole user removes unused roots from the replica (sync_support.c, sync_do_user_quota). The next folder of that name
// would have a quota only on the backend.
func (c *session) removesKeptQuota(r csync.Request) bool {
	if r.Kind != "APPLY UNQUOTA" || r.Mailbox == "" {
		return false
	}

	var quota cyrusadmin.Quota
	err := c.query(c.ctx, c.backend, func(ctx context.Context, backend *cyrusadmin.Client) (err error) {
		quota, err = backend.QuotaLimits(ctx, mbox.Name(r.Mailbox))
		return err
	})
	return err == nil && quota.Root != ""
}
