package cyrussync

import (
	"context"
	"time"

	"murder/internal/mbox"
)

// latestLimit is how long a held user may wait for ReplicateLatest.
const latestLimit = 10 * time.Second

// ReplicateLatest brings the mail that has arrived since the last Copy to the target's replica, or fails with ErrReplicaBehind.
// It runs while the user is held. XFER copies that mail too, but the source and its replica may drop it before it has a second copy.
func (p *Pair) ReplicateLatest(ctx context.Context, root mbox.Name, s Snapshot) error {
	limited, cancel := context.WithTimeout(ctx, latestLimit)
	defer cancel()

	err := p.replicateLatest(limited, root, s)
	if err != nil && limited.Err() != nil && ctx.Err() == nil {
		return keep(ErrReplicaBehind, "the latest mail has not reached the replica of %s within %v", server(p.Target), latestLimit)
	}
	return err
}

func (p *Pair) replicateLatest(ctx context.Context, root mbox.Name, s Snapshot) error {
	if err := p.CopyLatest(ctx, root, s); err != nil {
		return err
	}
	return p.awaitReplica(ctx, p.Target, s.Detail)
}

// CopyLatest copies the mail that has arrived since the last Copy, so that XFER has none to send.
func (p *Pair) CopyLatest(ctx context.Context, root mbox.Name, s Snapshot) error {
	copies, err := p.Target.States(ctx, names(s.Detail))
	if err != nil {
		return at(p.Target, err)
	}

	if firstBehind(s.Detail, copies) != "" {
		p.noBacklog = true
		defer func() { p.noBacklog = false }()
		_, err = p.Copy(ctx, root, nil)
	}
	return err
}
