package backends

import (
	"context"

	"murder/fsm"
	"murder/internal/mbox"
)

// Drain stops the placement of new users on a backend, like murderctl backend set --drain.
func (r *Registry) Drain(ctx context.Context, server mbox.Server) error {
	_, err := r.update(ctx, string(server), func(_ *fsm.View, b *fsm.Backend) error {
		b.Drain = true
		return nil
	})
	return err
}
