package cluster

import (
	"context"
	"fmt"
	"io"

	"murder/cluster/admin"
	"murder/cluster/migration"
)

// maxBackups is how many backups are written at the same time.
const maxBackups = 2

// Backup writes a snapshot that holds everything committed before the call. It checks itself when it
// is read.
func (n *Node) Backup(ctx context.Context, w io.Writer) error {
	e := n.engine.Load()
	if e == nil {
		return errNotMember
	}
	select {
	case n.backups <- struct{}{}:
		defer func() { <-n.backups }()
	case <-ctx.Done():
		return fmt.Errorf("creating a backup: waiting for %d others to finish: %w", maxBackups, ctx.Err())
	}
	_, err := n.Barrier(ctx)
	if err == nil { // a node that has just started can pass the barrier before it notices that its map is complete
		err = n.waitSynced(ctx)
	}
	// While an old master decides that is gone, this copy is what there is of its map.
	if err != nil && migration.PhaseOf(n.State()).Name != admin.PhaseFollow {
		return fmt.Errorf("creating a backup: %w", err)
	}
	r, err := e.feed.kept()
	if err != nil {
		return fmt.Errorf("creating a backup: %w", err)
	}
	defer r.Close()
	if _, err := io.Copy(w, r); err != nil {
		return fmt.Errorf("writing the backup: %w", err)
	}
	return nil
}
