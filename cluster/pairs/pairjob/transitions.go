package pairjob

import (
	"context"
	"errors"

	"murder/cluster/consensus/commit"
	"murder/cluster/service"
	"murder/fsm"
	"murder/internal/cyrussync"
	"murder/internal/mbox"
)

// This file has every change of a server's fsm.PairState, except for fsm.SwitchOver.

// MakeReplica takes a server from single to replica. It is refused if the record has changed since it was checked.
func MakeReplica(ctx context.Context, h *service.Host, checked fsm.Backend, primary mbox.Server) error {
	checked.ReplicaOf = primary
	return h.Propose(ctx, fsm.PutBackend{Backend: checked})
}

// DetachReplica takes a server from replica to single. It is drained, because it still has copies.
func DetachReplica(ctx context.Context, h *service.Host, replica mbox.Server) error {
	return Update(ctx, h, replica, func(b *fsm.Backend) { b.ReplicaOf, b.Drain, b.Sync, b.Policy = "", true, fsm.SyncOff, fsm.PairPolicy{} })
}

// SetFence takes a backend from active to failing over, or from returned to failed over.
func SetFence(ctx context.Context, h *service.Host, backend, replica mbox.Server) error {
	return Update(ctx, h, backend, func(b *fsm.Backend) {
		if b.Fence == fsm.Unfenced { // the time also identifies the failover
			b.FencedAt = max(h.Now().Unix(), b.FencedAt+1)
		}
		b.Fence, b.Successor = fsm.Fenced, replica
	})
}

// MarkLost takes a server from any unfenced state, or from failing over, to failed over. Its successor gets the mail from a backup.
func MarkLost(ctx context.Context, h *service.Host, server, successor mbox.Server) error {
	return Update(ctx, h, server, func(b *fsm.Backend) {
		b.Fence, b.FencedAt, b.Successor, b.ReplicaOf = fsm.Fenced, max(h.Now().Unix(), b.FencedAt+1), successor, ""
	})
}

// LiftFence takes a backend from failing over back to active. forget removes the failover's verdict on acknowledged mail.
func LiftFence(ctx context.Context, h *service.Host, backend mbox.Server, forget func(context.Context, mbox.Server) error) error {
	if err := forget(ctx, backend); err != nil {
		return err
	}
	return Update(ctx, h, backend, unfence)
}

// Promote takes a server from replica to single, and thereby its backend from failing over to failed over.
func Promote(ctx context.Context, h *service.Host, replica mbox.Server) error {
	return Update(ctx, h, replica, func(b *fsm.Backend) {
		v := h.State()
		backend := RecordOf(v, v.Active(replica))
		b.ReplicaOf, b.Pending, b.Sync, b.Policy = "", false, backend.Sync, backend.Policy
	})
}

// MarkReturned takes a backend from failed over to returned.
func MarkReturned(ctx context.Context, h *service.Host, backend mbox.Server) error {
	return Update(ctx, h, backend, func(b *fsm.Backend) { b.Fence = fsm.Returned })
}

// MarkRejoined takes a backend from returned to replica.
func MarkRejoined(ctx context.Context, h *service.Host, backend, successor mbox.Server) error {
	return Update(ctx, h, backend, func(b *fsm.Backend) {
		unfence(b)
		b.ReplicaOf = successor
	})
}

// MarkEmptied takes a backend from returned to single, and drains it.
func MarkEmptied(ctx context.Context, h *service.Host, backend mbox.Server) error {
	return Update(ctx, h, backend, func(b *fsm.Backend) {
		unfence(b)
		b.ReplicaOf, b.Drain = "", true // a switchover may have committed just before the fence
		b.Sync, b.Policy = fsm.SyncOff, fsm.PairPolicy{}
	})
}

// unfence keeps FencedAt, which then says when the backend last failed over.
func unfence(b *fsm.Backend) { b.Fence, b.Successor = fsm.Unfenced, "" }

// RecordOf returns a backend's record, or a new one.
func RecordOf(v *fsm.View, name mbox.Server) fsm.Backend {
	b, _ := v.Backend(name)
	b.Name = name
	return b
}

// Update changes a backend's record. Logins and the leader write it too.
func Update(ctx context.Context, h *service.Host, name mbox.Server, change func(*fsm.Backend)) error {
	for {
		b := RecordOf(h.State(), name)
		change(&b)
		err := h.Propose(ctx, fsm.PutBackend{Backend: b})
		if refused, ok := errors.AsType[*commit.RefusedError](err); !ok || refused.Refusal != fsm.RefusedChanged {
			return err
		}
	}
}

// FailoverOf identifies a backend's last failover in the notes on its mailboxes.
func FailoverOf(v *fsm.View, backend mbox.Server) cyrussync.Failover {
	return cyrussync.Failover{Backend: backend, At: RecordOf(v, backend).FencedAt}
}
