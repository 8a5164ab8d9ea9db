package backends

import (
	"context"

	"murder/fsm"
	"murder/internal/mbox"
)

// Drain stops the placement of new users on a backend, like murderctl backend cordon.
// undo restores what it was before.
func (r *Registry) Drain(ctx context.Context, server mbox.Server) (undo func(context.Context) error, err error) {
	set := func(ctx context.Context, drain bool) (was bool, err error) {
		_, err = r.update(ctx, string(server), func(_ *fsm.View, b *fsm.Backend) error {
			was, b.Drain = b.Drain, drain
			return nil
		})
		return was, err
	}
	was, err := set(ctx, true)
	return func(ctx context.Context) error { _, err := set(ctx, was); return err }, err
}
