package backends

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"murder/internal/cyrusadmin"
	"murder/internal/mbox"
)

// Replicate returns nil when changes on a backend may be acknowledged: its synchronous replica has them, or the pair is recorded
// as not protected.
func (a Admin) Replicate(ctx context.Context, server mbox.Server, changes ...mbox.Stored) error {
	if a.r.Replicate == nil {
		return nil
	}
	if slices.ContainsFunc(changes, func(s mbox.Stored) bool { return s.Mailbox == "" }) { // a server's annotation has no owner
		changes = nil
	}
	if err := a.r.Replicate(ctx, server, slices.Compact(changes)); err != nil {
		return fmt.Errorf("the change was made on %s, but a failover may undo it: %w", server, err)
	}
	return nil
}

// Replicated returns a handler that calls Replicate for all that it has changed on backends, before it responds. It does so after
// an error or a cancellation too, because a part may have been done.
func Replicated[In, Out any](a *Admin, handle func(context.Context, In) (Out, error)) func(context.Context, In) (Out, error) {
	return func(ctx context.Context, in In) (out Out, err error) {
		changed := cyrusadmin.Track(ctx, func(ctx context.Context) { out, err = handle(ctx, in) })
		for server, changes := range changed {
			err = cmp.Or(err, a.Replicate(context.WithoutCancel(ctx), server, changes...))
		}
		return out, err
	}
}
