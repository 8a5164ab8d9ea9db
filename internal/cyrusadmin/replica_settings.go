package cyrusadmin

import (
	"context"
	"slices"

	"murder/internal/mbox"
)

// ReplicateQuota sets the backend's limits again if the replica has others. Cyrus logs them for replication even if they stay
// the same (mboxlist.c, mboxlist_setquotas).
func ReplicateQuota(ctx context.Context, backend, replica *Client, root mbox.Name) error {
	have, err := replica.QuotaLimits(ctx, root)
	if err != nil {
		return err
	}
	want, err := backend.QuotaLimits(ctx, root)
	if err != nil || want == have || want.Root == "" {
		return err
	}
	return backend.SetQuotaLimits(ctx, want)
}

// CopySubscriptions adds those of a user's subscriptions that the replica lacks.
func CopySubscriptions(ctx context.Context, backend, replica *Client, user mbox.UserID) error {
	have, err := replica.Subscriptions(ctx, user)
	if err != nil {
		return err
	}
	slices.Sort(have)
	want, err := backend.Subscriptions(ctx, user)
	for _, name := range want {
		if _, found := slices.BinarySearch(have, name); !found && err == nil {
			err = replica.Subscribe(ctx, user, name, true)
		}
	}
	return err
}
