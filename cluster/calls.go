package cluster

import (
	"context"

	"murder/cluster/admin"
	"murder/cluster/consensus/compare"
	"murder/cluster/members/membership"
	"murder/cluster/members/rollback"
	"murder/cluster/peer/identity"
	"murder/cluster/peer/outcome"
	"murder/cluster/service"
	"murder/fsm"
)

const askLimit = service.CallTimeout

// calls are the requests about the node itself and about membership. A feature declares its own in its service.
func (n *Node) calls() []service.Call {
	setService := func(do string) service.Call {
		return service.Handle(do, service.Coordinators, func(ctx context.Context, _ identity.Member, _ service.None) (service.None, error) {
			return nil, n.standDownOrBack(ctx, do)
		})
	}
	return []service.Call{
		service.Handle("status", service.AnyMember, func(context.Context, identity.Member, service.None) (admin.NodeStatus, error) {
			return n.ownStatus(), nil
		}),
		service.Handle("digest", service.AnyMember, func(ctx context.Context, _ identity.Member, req compare.Request) (any, error) {
			return n.copies.Answer(ctx, req)
		}),
		service.Handle(rollback.Call, service.Coordinators, func(_ context.Context, peer identity.Member, req rollback.Notice) (service.None, error) {
			e := n.engine.Load()
			if e == nil {
				return nil, outcome.NotProposed("node %s is still starting", n.cfg.NodeID)
			}
			return nil, n.lost(e, peer.Node, req)
		}),
		setService("drain"),
		setService("undrain"),

		// The rest is for the leader. Another node never forwards what was forwarded to it.
		service.Handle("record", service.AnyMember, func(_ context.Context, peer identity.Member, _ service.None) (fsm.Node, error) {
			if n.leading.Load() == nil {
				return fsm.Node{}, n.notLeading()
			}
			rec, _ := n.State().Node(peer.Node)
			return rec, nil
		}),
		service.Handle("join", service.Coordinators, func(ctx context.Context, _ identity.Member, req membership.JoinRequest) (membership.JoinAnswer, error) {
			m := n.leading.Load()
			if m == nil {
				return membership.JoinAnswer{}, n.notLeading()
			}
			if err := refuseIfClaimed(n); err != nil {
				return membership.JoinAnswer{}, err
			}
			return m.TakeIn(ctx, req)
		}),
		service.Handle("member", service.AnyMember, func(ctx context.Context, peer identity.Member, req membership.Request) (service.None, error) {
			if err := service.RequireCoordinator(peer, "member"); err != nil && !req.Leaving(peer.Node) {
				return nil, err
			}
			m := n.leading.Load()
			if m == nil {
				return nil, n.notLeading()
			}
			return nil, m.Change(ctx, req)
		}),
		service.Handle("finalize", service.Coordinators, func(ctx context.Context, _ identity.Member, _ service.None) (admin.FinalizeAnswer, error) {
			m := n.leading.Load()
			if m == nil {
				return admin.FinalizeAnswer{}, n.notLeading()
			}
			return m.Finalize(ctx)
		}),
		service.Handle("transfer", service.Coordinators, func(ctx context.Context, _ identity.Member, req admin.TransferRequest) (service.None, error) {
			if n.leading.Load() == nil {
				return nil, n.notLeading()
			}
			return nil, n.transferTo(ctx, req.To)
		}),
	}
}
