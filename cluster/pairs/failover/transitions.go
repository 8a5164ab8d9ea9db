package failover

import (
	"context"

	"murder/fsm"
	"murder/internal/mbox"
)

// This file has every change of a server's fsm.PairState, except for fsm.SwitchOver.

// makeReplica takes a server from single to replica. It is refused if the record has changed since it was checked.
func (s *Service) makeReplica(ctx context.Context, checked fsm.Backend, primary mbox.Server) error {
	checked.ReplicaOf = primary
	return s.host.Propose(ctx, fsm.PutBackend{Backend: checked})
}

// detachReplica takes a server from replica to single. It is drained, because it still has copies.
func (s *Service) detachReplica(ctx context.Context, replica mbox.Server) error {
	return s.update(ctx, replica, func(b *fsm.Backend) { b.ReplicaOf, b.Drain, b.Sync = "", true, fsm.SyncOff })
}

// setFence takes a backend from active to failing over, or from returned to failed over.
func (s *Service) setFence(ctx context.Context, backend, replica mbox.Server) error {
	return s.update(ctx, backend, func(b *fsm.Backend) {
		if b.Fence == fsm.Unfenced { // the time also identifies the failover
			b.FencedAt = max(s.host.Now().Unix(), b.FencedAt+1)
		}
		b.Fence, b.Successor = fsm.Fenced, replica
	})
}

// liftFence takes a backend from failing over back to active.
func (s *Service) liftFence(ctx context.Context, backend mbox.Server) error {
	if err := s.cfg.Sync.Forget(ctx, backend); err != nil {
		return err
	}
	return s.update(ctx, backend, unfence)
}

// promote takes a server from replica to single, and thereby its backend from failing over to failed over.
func (s *Service) promote(ctx context.Context, replica mbox.Server) error {
	return s.update(ctx, replica, func(b *fsm.Backend) {
		b.ReplicaOf, b.Pending, b.Sync = "", false, s.host.State().SyncMode(replica)
	})
}

// markReturned takes a backend from failed over to returned.
func (s *Service) markReturned(ctx context.Context, backend mbox.Server) error {
	return s.update(ctx, backend, func(b *fsm.Backend) { b.Fence = fsm.Returned })
}

// markRejoined takes a backend from returned to replica.
func (s *Service) markRejoined(ctx context.Context, backend, successor mbox.Server) error {
	return s.update(ctx, backend, func(b *fsm.Backend) {
		unfence(b)
		b.ReplicaOf = successor
	})
}

// markEmptied takes a backend from returned to single, and drains it.
func (s *Service) markEmptied(ctx context.Context, backend mbox.Server) error {
	return s.update(ctx, backend, func(b *fsm.Backend) {
		unfence(b)
		b.ReplicaOf, b.Drain = "", true // a switchover may have committed just before the fence
		b.Sync = fsm.SyncOff
	})
}

// unfence keeps FencedAt, which then says when the backend last failed over.
func unfence(b *fsm.Backend) { b.Fence, b.Successor = fsm.Unfenced, "" }
